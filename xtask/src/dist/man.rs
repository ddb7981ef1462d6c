//! Man pages made from each program's `--help`, so that the two cannot differ.

use super::VERSION;

/// Runs the program with some arguments and returns its output.
type Run<'a> = &'a dyn Fn(&[&str]) -> anyhow::Result<String>;

/// The page of `program`, with a section for each of its commands.
pub(super) fn page(program: &str, run: Run<'_>) -> anyhow::Result<String> {
    let (about, synopsis) = match program {
        "etcd" => ("distributed key-value store", "[flags]"),
        "etcdctl" => ("command-line client for etcd", "command [flags]"),
        _ => ("offline tool for etcd data directories and snapshots", "command [flags]"),
    };
    let mut page = format!(
        ".TH {} 1 \"\" \"oxetcd {VERSION}\"\n.nh\n.ad l\n.SH NAME\n{program} \\- {about}\n.SH SYNOPSIS\n.B {program}\n{synopsis}\n",
        program.to_uppercase()
    );
    add_command(&mut page, &[], run)?;
    if program == "etcd" {
        add_command(&mut page, &["gateway", "start"], run)?;
        add_command(&mut page, &["grpc-proxy", "start"], run)?;
    } else if program == "etcdctl" {
        page += &section("GLOBAL FLAGS", &run(&["options"])?);
    }
    Ok(
        page + ".SH SEE ALSO\n.BR etcd (1),\n.BR etcdctl (1),\n.BR etcdutl (1),\n/usr/share/doc/oxetcd/README.md\n"
    )
}

fn add_command(page: &mut String, path: &[&str], run: Run<'_>) -> anyhow::Result<()> {
    let help = run(&[path, &["--help"]].concat())?;
    *page +=
        &section(&if path.is_empty() { "DESCRIPTION".into() } else { path.join(" ").to_uppercase() }, &help);
    let is_list = |heading: &str| heading.trim_end_matches(':').to_lowercase().ends_with("commands");
    let lists =
        help.split("\n\n").filter_map(|block| block.split_once('\n')).filter(|(heading, _)| is_list(heading));
    let commands = lists.flat_map(|(_, list)| list.lines()).filter_map(|line| line.split_whitespace().next());
    commands
        .filter(|name| !["help", "options"].contains(name))
        .try_for_each(|name| add_command(page, &[path, &[name]].concat(), run))
}

/// Each line keeps its indentation and is wrapped by itself; one with two columns becomes a tagged paragraph.
fn section(title: &str, help: &str) -> String {
    let mut text = format!(".SH {title}\n");
    for line in help.trim().lines() {
        let indent = line.len() - line.trim_start().len();
        let line = line.trim().replace('\\', "\\e").replace('-', "\\-");
        text += &match line.split_once("  ") {
            Some((tag, rest)) => format!(".RS 2\n\\fB{tag}\\fR\n.RS 4\n\\&{}\n.RE\n.RE\n", rest.trim_start()),
            None if line.is_empty() => ".PP\n".into(),
            None => format!(".RS {indent}\n\\&{line}\n.RE\n"),
        };
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn nested_commands_get_sections_and_help_cannot_inject_roff() {
        let run = |arguments: &[&str]| {
            Ok(String::from(match arguments {
                ["--help"] => "About\n\nAvailable Commands:\n  help  Helps\n  snapshot  Snapshots\n",
                ["snapshot", "--help"] => "File commands\n  status  Status\n",
                ["snapshot", "status", "--help"] => ".so \\x --y",
                other => panic!("{other:?}"),
            }))
        };
        let page = super::page("etcdutl", &run).unwrap();
        assert!(page.contains(".SH SNAPSHOT STATUS\n.RS 0\n\\&.so \\ex \\-\\-y\n"), "{page}");
    }
}
