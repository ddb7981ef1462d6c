//! Bash scripts in namespaces of their own.

use crate::program::skip;
use crate::wait::HANG_TIMEOUT;
use std::process::Command;

const NAMESPACES: [&str; 5] = ["--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"];

/// The command that runs `script` as `name`, to which the caller adds arguments. The script has its own network, mounts and PIDs,
/// so it may use fixed ports and cannot leak a process. Skips the test unless namespaces and `tools` are available.
pub fn isolated_script(name: &str, script: &str, tools: &[&str]) -> Option<Command> {
    let find_tools = format!("type ip {}", tools.join(" "));
    let probe = Command::new("unshare").args(NAMESPACES).args(["bash", "-c", &find_tools]).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        skip(&format!("user namespaces and these tools are needed: ip {}", tools.join(" ")));
        return None;
    }
    let mut command = Command::new("unshare");
    command.args(NAMESPACES).args(["timeout", "--verbose", &(2 * HANG_TIMEOUT).as_secs().to_string()]);
    command.args(["bash", "-c", script, name]);
    Some(command)
}
