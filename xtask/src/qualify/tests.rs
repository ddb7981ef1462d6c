use super::*;

const PASSING: Step =
    Step { name: "passing", limit_seconds: 600, commands: &["test $SEED = 255", "test $CI = true"] };
const FAILING: Step = Step { name: "failing", limit_seconds: 600, commands: &["false", "true"] };

fn results(name: &str) -> Results {
    let directory = process::target().join("tmp/qualify").join(name);
    let _missing = std::fs::remove_dir_all(&directory);
    std::fs::create_dir_all(&directory).unwrap();
    Results(directory)
}

fn commit(hash: &str) -> Subject {
    Subject { commit: format!("000000ff{hash}"), is_modified: false }
}

#[test]
fn a_failure_stops_its_step_but_not_the_run_and_only_a_pass_is_skipped_later() {
    let results = results("failure");
    results.run(&[&FAILING, &PASSING], || Ok(commit("a"))).unwrap();
    assert!(results.has_passed(&PASSING, &commit("a")) && !results.has_passed(&FAILING, &commit("a")));
    let table = results.table(&[FAILING, PASSING, Step { name: "unknown", ..PASSING }], &commit("a"));
    for row in
        ["| failing | 000000ff | FAILED ", "| passing | 000000ff | passed ", "| unknown |          | not run"]
    {
        assert!(table.contains(row), "{table}");
    }
}

#[test]
fn a_pass_counts_only_for_the_unmodified_commit_that_it_began_and_ended_on() {
    let (results, modified) = (results("commits"), Subject { is_modified: true, ..commit("a") });
    let subjects = [commit("a"), commit("b"), modified];
    for (before, after) in [(0, 0), (0, 1), (0, 2), (2, 0), (2, 2)] {
        let mut seen = [before, after].into_iter();
        results.run(&[&PASSING], || Ok(subjects[seen.next().unwrap()].clone())).unwrap();
        let passed = subjects.each_ref().map(|subject| results.has_passed(&PASSING, subject));
        assert_eq!(passed, [(before, after) == (0, 0), false, false]);
    }
}

#[test]
fn a_pass_does_not_count_for_other_commands() {
    let results = results("commands");
    results.run(&[&PASSING], || Ok(commit("a"))).unwrap();
    assert!(results.table(&[Step { commands: &["true"], ..PASSING }], &commit("a")).contains("outdated"));
}

#[test]
fn an_interrupted_step_loses_its_earlier_pass() {
    let results = results("interrupted");
    results.run(&[&PASSING], || Ok(commit("a"))).unwrap();
    let mut once = Some(commit("a"));
    assert!(results.run(&[&PASSING], || once.take().context("interrupted")).is_err());
    assert!(
        !results.has_passed(&PASSING, &commit("a"))
            && results.table(&[PASSING], &commit("a")).contains("unfinished")
    );
}

#[test]
fn a_step_that_hangs_times_out_and_leaves_no_process() {
    // All its processes inherit the lock on its log.
    let commands = &["flock 1", "(trap '' TERM; sleep 600) &", "sleep 600"];
    let (results, step) = (results("hang"), Step { name: "hanging", limit_seconds: 1, commands });
    results.run(&[&step], || Ok(commit("a"))).unwrap();
    process::run(Command::new("flock").arg("--wait=60").arg(results.path(&step, "log")).arg("true")).unwrap();
    assert!(results.table(&[step], &commit("a")).contains("TIMED OUT"));
}

#[test]
fn a_second_run_in_one_checkout_is_rejected() {
    let results = results("lock");
    let _first = results.lock().unwrap();
    assert!(results.lock().unwrap_err().to_string().contains("another"));
}
