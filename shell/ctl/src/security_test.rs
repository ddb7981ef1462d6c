//! The certificate flags of this program, as [`cli::Security`] reads them.

use crate::tree::PROGRAM;
use cli::{Resolved, Security, code, resolve};

fn check(line: &str) -> Result<(bool, bool), (u8, String)> {
    let args = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    let Resolved::Run { invocation, .. } = resolve(&PROGRAM, args) else { panic!("{line} runs nothing") };
    invocation
        .flags
        .reject_empty()
        .and_then(|()| Security::new(&invocation.flags, ""))
        .map(|security| (security.client.is_some(), security.is_default))
        .map_err(|failure| (failure.code, failure.message))
}

#[test]
fn only_flags_that_ask_for_it_encrypt_bare_endpoints() {
    assert_eq!(check("get a"), Ok((false, false)));
    assert_eq!(check("--insecure-skip-tls-verify get a"), Ok((true, false)));
    assert_eq!(check("--insecure-skip-tls-verify --insecure-transport=false get a"), Ok((true, true)));
}

#[test]
fn files_that_cannot_be_used_are_bad_arguments() {
    let refused = |text: &str| Err((code::BAD_ARGUMENTS, text.to_owned()));
    assert_eq!(check("--cert= get a"), refused("empty string is passed to --cert option"));
    assert_eq!(check("--cert a get a"), refused("KeyFile and CertFile must both be present[key: , cert: a]"));
    assert_eq!(check("--cacert /no/file get a"), refused("open /no/file: no such file or directory"));
}
