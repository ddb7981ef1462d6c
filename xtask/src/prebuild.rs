//! Builds that use the CPU time that waiting tests leave. The step that needs one finds its results, and reports any error.

use std::process::{Child, Command, Stdio};

/// A build at the lowest priority. Dropping it ends it.
pub struct Prebuild(Child);

impl Prebuild {
    /// Starts `build`; `None` if that fails.
    pub fn start(build: &Command) -> Option<Self> {
        let mut command = Command::new("nice");
        command.arg("-n19").arg(build.get_program()).args(build.get_args());
        command.envs(build.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.current_dir(crate::process::root()).stderr(Stdio::null()).spawn().ok().map(Self)
    }
}

impl Drop for Prebuild {
    fn drop(&mut self) {
        let _may_have_ended = self.0.kill().and_then(|()| self.0.wait());
    }
}
