//! An etcdctl that is pointed at some endpoints.

use crate::program::{self, Outcome, Programs};
use std::path::PathBuf;
use std::process::Command;

/// An etcdctl program and its `--endpoints`. Each method panics if the program cannot be started, or hangs.
pub struct Etcdctl {
    program: PathBuf,
    endpoints: String,
}

impl Programs {
    /// oxetcd's etcdctl for `endpoints`, which are separated by commas.
    pub fn etcdctl(&self, endpoints: &str) -> Etcdctl {
        self.etcdctl_named("etcdctl", endpoints)
    }

    /// The etcdctl of Go etcd 3.7 for `endpoints`.
    pub fn go_etcdctl(&self, endpoints: &str) -> Etcdctl {
        self.etcdctl_named("etcdctl-3.7", endpoints)
    }

    /// The etcdctl with this name, such as `etcdctl-3.5`, for `endpoints`.
    pub fn etcdctl_named(&self, name: &str, endpoints: &str) -> Etcdctl {
        Etcdctl { program: self.path(name), endpoints: endpoints.to_owned() }
    }
}

impl Etcdctl {
    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    pub fn ok(&self, arguments: &[&str]) -> String {
        self.run(arguments).expect_success()
    }

    /// As [`Etcdctl::ok`], with the arguments that [`words`] finds in `line`.
    #[track_caller]
    pub fn ok_line(&self, line: &str) -> String {
        self.run_line(line).expect_success()
    }

    /// Runs a command that may fail.
    pub fn run(&self, arguments: &[&str]) -> Outcome {
        self.run_with_input(arguments, "")
    }

    /// As [`Etcdctl::run`], with the arguments that [`words`] finds in `line`.
    pub fn run_line(&self, line: &str) -> Outcome {
        program::run(self.command(&[]).args(words(line)), "")
    }

    /// As [`Etcdctl::run`], with `input` on its standard input.
    pub fn run_with_input(&self, arguments: &[&str], input: &str) -> Outcome {
        program::run(&mut self.command(arguments), input)
    }

    /// The command, for a test that spawns it or changes its environment.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.arg(format!("--endpoints={}", self.endpoints)).args(arguments);
        command
    }
}

/// Splits a command line at the spaces outside of single or double quotes, and removes the quotes.
pub fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
    for letter in line.chars() {
        match quote {
            Some(open) if letter == open => quote = None,
            Some(_) => word.get_or_insert_default().push(letter),
            None if letter == '"' || letter == '\'' => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            None if letter == ' ' => words.extend(word.take()),
            None => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words
}
