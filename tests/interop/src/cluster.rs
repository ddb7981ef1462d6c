//! Several members that belong together, each with the program that runs it.

use crate::member_slot::{MemberSlot, initial_cluster_flag, restore_snapshot};
use crate::program::{Outcome, Programs};
use crate::server::Server;
use rustix::process::Signal;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Members m1, m2, … of one cluster; they are killed when the value is dropped.
pub struct Cluster {
    members: Vec<SlotWithServer>,
    /// How many there have been.
    named: usize,
    /// Flags of every start.
    flags: Vec<&'static str>,
}

/// A slot, and the server that currently runs in it.
struct SlotWithServer {
    slot: MemberSlot,
    server: Option<Server>,
}

impl Cluster {
    /// Starts a new cluster with a member for each of `programs`, and waits until all serve clients.
    ///
    /// # Panics
    /// If one does not start.
    pub fn start(name: &str, programs: &[&Path], flags: &[&'static str]) -> Self {
        let mut cluster = Self::with_slots(name, programs.len(), flags);
        cluster.begin(&programs.iter().map(|program| (*program, &[][..])).collect::<Vec<_>>());
        cluster
    }

    /// Makes slots for `count` members of a new cluster, which [`Cluster::begin`] starts.
    pub fn with_slots(name: &str, count: usize, flags: &[&'static str]) -> Self {
        Self::on_hosts(name, &vec!["127.0.0.1"; count], flags)
    }

    /// The same with a member at each of `hosts`, which are addresses of this machine.
    pub fn on_hosts(name: &str, hosts: &[&str], flags: &[&'static str]) -> Self {
        let mut cluster = Self { members: Vec::new(), named: 0, flags: flags.to_vec() };
        for host in hosts {
            cluster.add_slot_on(name, host);
        }
        cluster
    }

    /// Changes each slot before its first start, as in `map_slots(MemberSlot::with_peer_tls)`.
    pub fn map_slots(mut self, mut change: impl FnMut(MemberSlot) -> MemberSlot) -> Self {
        let members = self.members.into_iter();
        self.members = members.map(|member| SlotWithServer { slot: change(member.slot), ..member }).collect();
        self
    }

    /// Starts the first members of a new cluster, each with its program and further flags, and waits until they serve clients.
    ///
    /// # Panics
    /// If one does not start.
    pub fn begin<P: AsRef<Path>>(&mut self, programs: &[(P, &[&str])]) {
        // None is ready before a quorum runs.
        for (index, (program, extra)) in programs.iter().enumerate() {
            self.spawn_with_flags(
                index,
                program.as_ref(),
                &[extra, &["--initial-cluster-state=new"][..]].concat(),
            );
        }
        self.wait_until_ready(0..programs.len());
    }

    /// How many members there are, running or not.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The name of member `index`, from 0 on.
    pub fn name(&self, index: usize) -> &str {
        self.members[index].slot.name()
    }

    /// Where clients reach member `index`.
    pub fn endpoint(&self, index: usize) -> String {
        self.members[index].slot.endpoint()
    }

    /// The same of all members, with commas between them.
    pub fn endpoints(&self) -> String {
        (0..self.len()).map(|index| self.endpoint(index)).collect::<Vec<_>>().join(",")
    }

    /// The peer URL of member `index`.
    pub fn peer_url(&self, index: usize) -> String {
        self.members[index].slot.peer_url()
    }

    /// The data directory of member `index`.
    pub fn data(&self, index: usize) -> PathBuf {
        self.members[index].slot.data()
    }

    /// The server of member `index`.
    ///
    /// # Panics
    /// If it does not run.
    pub fn server(&mut self, index: usize) -> &mut Server {
        self.members[index].server.as_mut().expect("the member runs")
    }

    /// Makes a slot for one more member; returns its index.
    pub fn add_slot(&mut self, name: &str) -> usize {
        self.add_slot_on(name, "127.0.0.1")
    }

    fn add_slot_on(&mut self, name: &str, host: &str) -> usize {
        self.named += 1;
        let member = format!("m{}", self.named);
        let slot = MemberSlot::on(&format!("{name}-{member}"), host).named(&member);
        self.members.push(SlotWithServer { slot, server: None });
        self.len() - 1
    }

    /// Forgets member `index`, which the others have removed; those behind it move up.
    pub fn forget(&mut self, index: usize) {
        self.members.remove(index);
    }

    /// Starts member `index`, which exists or was added, with `extra` flags, and waits until it serves clients.
    ///
    /// # Panics
    /// If it does not start.
    pub fn run(&mut self, index: usize, program: &Path, extra: &[&str]) {
        self.spawn_with_flags(index, program, extra);
        self.server(index).wait_until_ready();
    }

    /// As [`Cluster::run`], with variables in its environment instead of flags.
    ///
    /// # Panics
    /// If it does not start.
    pub fn run_with_variables(&mut self, index: usize, program: &Path, variables: &[(&str, &str)]) {
        self.run_together(index..index + 1, program, variables);
    }

    /// As [`Cluster::run_with_variables`], for members that need each other for a quorum.
    ///
    /// # Panics
    /// If one does not start.
    pub fn run_together(&mut self, members: Range<usize>, program: &Path, variables: &[(&str, &str)]) {
        for index in members.clone() {
            self.spawn(index, program, variables);
        }
        self.wait_until_ready(members);
    }

    /// Waits until these members, which were spawned, serve clients.
    ///
    /// # Panics
    /// If one does not start.
    pub fn wait_until_ready(&mut self, members: impl IntoIterator<Item = usize>) {
        for index in members {
            self.server(index).wait_until_ready();
        }
    }

    /// Starts member `index` with these variables in its environment, and waits for nothing.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn spawn(&mut self, index: usize, program: &Path, variables: &[(&str, &str)]) {
        let mut command = self.command(index, program, &[]);
        command.envs(variables.iter().copied());
        let member = &mut self.members[index];
        member.server = Some(Server::spawn(command, member.slot.path()));
    }

    /// As [`Cluster::spawn`], with `extra` flags instead of variables.
    pub fn spawn_with_flags(&mut self, index: usize, program: &Path, extra: &[&str]) {
        let command = self.command(index, program, extra);
        let member = &mut self.members[index];
        member.server = Some(Server::spawn(command, member.slot.path()));
    }

    /// Ends member `index` in order.
    ///
    /// # Panics
    /// If it does not run or does not end.
    pub fn stop(&mut self, index: usize) {
        self.take(index).end_with(Signal::TERM);
    }

    /// Ends member `index` as a power cut ends a process.
    ///
    /// # Panics
    /// If it does not run.
    pub fn kill(&mut self, index: usize) {
        self.take(index).kill();
    }

    fn take(&mut self, index: usize) -> Server {
        self.members[index].server.take().expect("the member runs")
    }

    /// The index of the leader.
    ///
    /// # Panics
    /// If no member says that it leads.
    pub fn leader(&self, programs: &Programs) -> usize {
        let leads = |index: &usize| {
            let status = programs.go_etcdctl(&self.endpoint(*index)).run(&["endpoint", "status"]);
            // Endpoint, id, three versions and sizes, then whether it leads.
            status.stdout.split(", ").nth(8) == Some("true")
        };
        let running = (0..self.len()).filter(|index| self.members[*index].server.is_some());
        running.into_iter().find(leads).expect("one of the members leads")
    }

    /// All members as `name=peer URL`, separated by commas.
    pub fn initial_cluster(&self) -> String {
        let members = (0..self.len()).map(|index| format!("{}={}", self.name(index), self.peer_url(index)));
        members.collect::<Vec<_>>().join(",")
    }

    /// The flag `--initial-cluster` for these members.
    pub fn initial_cluster_flag(&self, members: Range<usize>) -> String {
        initial_cluster_flag(&Vec::from_iter(self.members[members].iter().map(|member| &member.slot)))
    }

    /// The flags that give member `index` its identity and its URLs.
    pub fn member_flags(&self, index: usize) -> Vec<String> {
        self.members[index].slot.flags_in(&self.data(index), self.initial_cluster_flag(0..self.len()))
    }

    /// The flags with which `etcdutl` restores the data directory of member `index`.
    pub fn restore_flags(&self, index: usize) -> [String; 4] {
        self.members[index].slot.restore_flags_in(&self.data(index), self.initial_cluster_flag(0..self.len()))
    }

    /// Runs `snapshot restore` of `tool` into the data directory of member `index`. `arguments` name the snapshot.
    pub fn restore(&self, index: usize, tool: &Path, arguments: &[&str]) -> Outcome {
        restore_snapshot(tool, arguments, self.restore_flags(index))
    }

    fn command(&self, index: usize, program: &Path, extra: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.members[index].slot.path()).args(self.member_flags(index));
        command.arg("--initial-cluster-state=existing").args(&self.flags).args(extra);
        command
    }
}
