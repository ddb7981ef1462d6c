//! The `etcd` program.

use std::process::ExitCode;
use stdx::gostd::arg::escape;
use tikv_jemallocator::Jemalloc;

/// jemalloc: about four fifths of the CPU of the system's allocator under load. A thread of its own gives memory back that
/// has not been used for ten seconds. `--enable-pprof` has it watched.
#[global_allocator]
static ALLOCATOR: os::heap::Sampled<Jemalloc> = os::heap::Sampled(Jemalloc);

os::configure_jemalloc!();

/// Runs a member or a proxy with the arguments and environment of the process.
fn main() -> ExitCode {
    os::memory::disable_huge_pages();
    let args: Vec<String> = std::env::args_os().skip(1).map(|arg| escape(arg.as_encoded_bytes())).collect();
    if args.first().is_some_and(|word| proxy::COMMANDS.contains(&word.as_str())) {
        return proxy::main();
    }
    let env: Vec<(String, String)> = std::env::vars_os()
        .map(|(name, value)| (escape(name.as_encoded_bytes()), escape(value.as_encoded_bytes())))
        .collect();
    let build = config::Build {
        git_sha: option_env!("OXETCD_GIT_SHA").unwrap_or("unknown"),
        compiler: option_env!("OXETCD_RUSTC").unwrap_or("rustc"),
    };
    let code = embed::run_program(&args, &env, build);
    if code != 0 {
        cli::outline::redirect_words(&words_after_flags(&args), &[ctl::OUTLINE, utl::OUTLINE]);
    }
    std::process::exit(code);
}

/// The arguments from the first one that is neither a flag nor its value. The server takes none.
fn words_after_flags(args: &[String]) -> Vec<&str> {
    let mut args = args.iter().map(String::as_str).peekable();
    while let Some(flag) = args.next_if(|arg| arg.starts_with('-')) {
        let kind = config::find_flag(flag.trim_start_matches('-')).map(|flag| flag.kind);
        if !flag.contains('=') && kind != Some(config::Kind::Bool) {
            args.next();
        }
    }
    args.collect()
}
