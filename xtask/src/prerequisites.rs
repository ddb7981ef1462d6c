//! The tools that checks need, each with a test of whether it is fit for them. An unfit tool counts as missing.

use crate::{process, tally};
use anyhow::ensure;
use std::process::Stdio;

/// Something that `.ci/install` installs, unless its name says otherwise.
pub struct Tool {
    name: &'static str,
    /// A shell command that succeeds if it is fit.
    probe: &'static str,
}

pub const GO: Tool = Tool {
    name: "Go 1.27 or later",
    probe: r"GOTOOLCHAIN=local go version | grep -E ' go1\.(2[7-9]|[3-9][0-9])' && command -v gofmt",
};
pub const PYTHON: Tool = Tool {
    name: "Python 3.15 or later with venv, which you install by hand",
    probe: "python3 -c 'import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 15))'",
};
pub const PROTOC: Tool = Tool {
    name: "protoc, with its .proto files",
    probe: "protoc -o /dev/null google/protobuf/descriptor.proto",
};
pub const MAVEN: Tool = Tool {
    name: "Maven 3.10 and JDK 25 or later, which you install by hand",
    probe: r"mvn --version | grep -E 'Apache Maven (3\.[1-9][0-9]|[4-9])' && javac --release 25 -version",
};
pub const NPM: Tool = Tool {
    name: "npm and Node.js 26 or later, which you install by hand",
    probe: "npm --version && node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'",
};
pub const MICROMAMBA: Tool = Tool {
    name: "micromamba, which you install by hand (mamba.readthedocs.io)",
    probe: "micromamba --version",
};
pub const APT: Tool = Tool {
    name: "apt with package lists, which fetches Prometheus and nginx",
    probe: "apt-cache show prometheus | grep -q ^Filename:",
};
pub const CURL: Tool = Tool { name: "curl with HTTP/2", probe: "curl --version | grep HTTP2" };
pub const CXX: Tool = Tool { name: "a C++ compiler", probe: "${CXX:-c++} --version" };
pub const RUSTFMT: Tool = Tool { name: "rustfmt", probe: "cargo fmt --version" };
pub const CLIPPY: Tool = Tool { name: "Clippy", probe: "cargo clippy --version" };
pub const LLVM_TOOLS: Tool = Tool {
    name: "llvm-profdata (rustup component add llvm-tools)",
    probe: r#"test -x "$(rustc --print target-libdir)/../bin/llvm-profdata""#,
};
pub const SHELLCHECK: Tool =
    Tool { name: "ShellCheck and git", probe: "shellcheck --version && git rev-parse HEAD" };
pub const PACKAGING: Tool = Tool {
    name: "dpkg-deb, rpmbuild, gcc and git",
    probe: "dpkg-deb --version && rpmbuild --version && gcc --version && git rev-parse HEAD",
};
pub const INSTALL_TESTS: Tool = Tool {
    name: "skopeo, umoci, jq, socat, dnsmasq and systemd",
    probe: "skopeo --version && umoci --version && jq --version && socat -V && dnsmasq --version && systemd-analyze --version",
};
pub const RESOURCE_LIMITS: Tool = Tool {
    name: "root, with loop devices, namespaces, memory cgroups, e2fsprogs and iproute2",
    probe: "unshare --mount --net ip link && mkfs.ext4 -V && losetup --find \
            && { test -w /sys/fs/cgroup/memory || grep -w memory /sys/fs/cgroup/cgroup.subtree_control; }",
};
pub const NETWORKS: Tool = Tool {
    name: "root, with network namespaces, bridges, veth devices and iproute2",
    probe: "unshare --net sh -c 'ip link add type bridge && ip link add type veth'",
};

impl Tool {
    /// Whether it is installed and fit.
    pub fn is_fit(&self) -> bool {
        let mut shell = process::tool("sh");
        shell.current_dir(process::root()).args(["-c", self.probe]);
        shell.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        shell.status().is_ok_and(|status| status.success())
    }

    /// As [`Tool::is_fit`], for tests that count their own skips. The summary lists a missing tool.
    ///
    /// # Errors
    /// If it is missing and the variable `CI` is `true`.
    pub fn is_available(&self) -> anyhow::Result<bool> {
        if self.is_fit() {
            return Ok(true);
        }
        ensure!(!process::is_ci(), "missing or unfit: {}", self.name);
        tally::note_missing(self.name);
        Ok(false)
    }

    /// As [`Tool::is_available`], and counts `check` as skipped if it is missing.
    ///
    /// # Errors
    /// As [`Tool::is_available`].
    pub fn allows(&self, check: &str) -> anyhow::Result<bool> {
        let is_available = self.is_available()?;
        if !is_available {
            tally::skip(1, &format!("{check} needs {}", self.name))?;
        }
        Ok(is_available)
    }

    /// For a command that can do nothing without it.
    ///
    /// # Errors
    /// If it is missing.
    pub fn require(&self) -> anyhow::Result<()> {
        ensure!(self.is_fit(), "this needs {}; on Debian or Ubuntu run .ci/install", self.name);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_go_counts_as_missing() {
        for (version, is_fit) in [("1.19.8", false), ("1.26.8", false), ("1.27.0", true), ("1.30", true)] {
            let fake = format!(
                "go() {{ echo go version go{version} linux/amd64; }}; gofmt() {{ :; }}; {}",
                GO.probe
            );
            assert_eq!(Tool { probe: fake.leak(), ..GO }.is_fit(), is_fit, "{version}");
        }
    }
}
