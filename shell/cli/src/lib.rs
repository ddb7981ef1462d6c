//! The command-line framework of `etcdctl`, `etcdutl` and the proxies, driven by tables of commands and flags.
//! Also what the tools share: the flags of connections and ranges, and the output formats of responses.
//!
//! Layer: shell, above `client`. It follows cobra and pflag, which Go etcd's tools use: flags may come before or after
//! the command; a command may be abbreviated to a unique prefix; a group without a command prints its help and succeeds;
//! a parse error prints the usage on stderr and exits with 1.

mod command;
mod complete;
pub mod discovery;
mod dropped;
mod empty;
mod endpoints;
mod explain;
mod failure;
mod find;
mod flags;
pub mod format;
mod help;
mod login;
pub mod outline;
mod output;
mod progress;
pub mod range_flags;
mod resolve;
pub mod responses;
mod security;
mod shell_word;

pub use command::{Arguments, Command, Flag, IfEmpty, Kind, Program, validate};
pub use complete::COMPLETION;
pub use endpoints::{endpoints, without_passwords};
pub use explain::before_error;
pub use failure::{Failure, code};
pub use flags::{Flags, Invocation};
pub use help::{help, options};
pub use login::credentials;
pub use os::signals::exit_on_stop_signals;
pub use output::{
    advise, complete_commands, complete_commands_with, is_interactive, note, print, warn, warning,
};
pub use progress::Progress;
pub use resolve::{Rejection, Resolved, perform, process_args, resolve, try_resolve};
pub use security::Security;
pub use shell_word::{shell_flag, shell_word};
