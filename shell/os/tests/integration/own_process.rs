//! For tests that change or measure the whole process.

use std::process::Command;

const IS_CHILD: &str = "OXETCD_TEST_OWN_PROCESS";

/// Starts this program again with only the calling test, which then runs `test`.
pub fn in_own_process(test: fn()) {
    if std::env::var_os(IS_CHILD).is_some() {
        return test();
    }
    let name = std::thread::current().name().unwrap().to_owned();
    let mut child = Command::new(std::env::current_exe().unwrap());
    let output = child.args([&name, "--exact"]).env(IS_CHILD, "1").output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    assert!(output.status.success() && printed.contains("1 passed"), "{}\n{printed}", output.status);
}
