//! Masks credentials in flags and environment variables, for the server log and the debug pages.

/// Whether the whole value of a flag is masked. A mistaken `--backup-*` flag may hold credentials or a private key.
pub fn is_secret(flag: &str) -> bool {
    matches!(
        flag,
        "discovery-password" | "backup-url" | "backup-recipients" | "initial-restore-url" | "standby-url"
    )
}

/// A command line with its credentials masked.
pub fn redact_arguments(words: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    // The flag that takes the next word as its value.
    let mut open: Option<&str> = None;
    let mut redact = |word: &str| {
        if let Some(flag) = open.take() {
            return redact_value(flag, word);
        }
        if let Some((flag, value)) = word.split_once('=').filter(|_| word.starts_with('-')) {
            return format!("{flag}={}", redact_value(flag.trim_start_matches('-'), value));
        }
        let flag = word.strip_prefix('-').and_then(|name| crate::flags::find(name.trim_start_matches('-')));
        open = flag.filter(|flag| !flag.kind.is_boolean()).map(|flag| flag.name);
        gostd::redact_urls(word).into_owned()
    };
    words.into_iter().map(|word| redact(word.as_ref())).collect()
}

/// The value of `flag` with its credentials masked.
pub(crate) fn redact_value(flag: &str, value: &str) -> String {
    match flag {
        _ if is_secret(flag) => MASK.to_owned(),
        "discovery-user" => redact_user(value),
        // Its scheme is optional.
        "discovery-proxy" if value.contains('@') && !value.contains("://") => redact_user(value),
        _ => gostd::redact_urls(value).into_owned(),
    }
}

/// The same for a variable that no flag reads, such as `ETCD_ROOT_PASSWORD` of Bitnami's image. It can hold anything.
pub(crate) fn redact_unknown_variable(value: &str) -> &str {
    if matches!(value, "" | "0" | "1" | "true" | "false") { value } else { MASK }
}

/// Masks the password in `name:password`.
fn redact_user(user: &str) -> String {
    user.split_once(':').map_or_else(|| user.to_owned(), |(name, _)| format!("{name}:{MASK}"))
}

const MASK: &str = "***";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_on_the_command_line_are_masked() {
        let shown = "etcd --discovery-password=*** -discovery-password *** --name=d --discovery-user=u:*** --pre-vote \
                     --discovery-user u:*** --discovery-user u --discovery http://u:***@h/t";
        assert_eq!(redact_arguments(shown.replace(MASK, "-b=c").split(' ')).join(" "), shown);
    }

    #[test]
    fn no_notice_or_error_has_a_password() {
        for (arguments, variable, value) in [
            ("", "ETCD_DISCOVERY_USER", "u:hunter2"),
            ("", "ETCD_DISCOVERY_PROXY", "u:hunter2@h:1"),
            ("", "ETCD_ROOT_PASSWORD", "hunter2"),
            ("", "ETCD_USER", "u:hunter2"),
            ("", "ETCD_OPTS", "--user root:hunter2"),
            ("", "ETCD_ENDPOINTS", "http://u:hunter2@h:1"),
            ("", "ETCD_LISTEN_PEER_URLS", "http://u:hunter2@h"),
            ("--listen-peer-urls=http://u:hunter2@h", "A", ""),
            ("--config-file=f", "ETCD_BACKUP_URL", "s3://b?key=hunter2"),
        ] {
            let arguments: Vec<_> = arguments.split_whitespace().map(str::to_owned).collect();
            let shown =
                match crate::parse(&arguments, &[(variable.into(), value.into())], &|_| Ok(String::new())) {
                    Ok((_, notices)) => format!("{notices:?}"),
                    Err(failure) => format!("{failure:?}"),
                };
            assert!(shown.contains(MASK) && !shown.contains("hunter2"), "{shown}");
        }
    }
}
