//! Completion of command lines in shells.
//!
//! A script of a few lines, one for each shell, asks the program itself for what may stand at the cursor, with a hidden
//! command: [`COMPLETE`], the words so far, the one at the cursor last. So there is no list that could be out of date.

use super::command::{Arguments, Command, Flag, Kind, Program};
use super::failure::Failure;
use super::find::find;
use super::flags::{Flags, Invocation};
use super::output::print;

/// The word in front of a line that is to be completed.
pub(crate) const COMPLETE: &str = "__complete";

/// The command that writes the script for a shell.
pub const COMPLETION: Command = Command {
    name: "completion",
    usage: "[bash|zsh|fish|powershell]",
    about: "Generates a shell completion script",
    details: "Writes a script that completes commands, flags and some of their values in a shell. Its first lines say how to
use it.",
    arguments: Arguments::OneOf(&["bash", "zsh", "fish", "powershell"]),
    run: Some(write_script),
    ..Command::EMPTY
};

fn write_script(invocation: &Invocation) -> Result<(), Failure> {
    let program = invocation.path[0].name;
    let script = match invocation.text(0).as_deref() {
        Some("bash") => BASH,
        Some("zsh") => ZSH,
        Some("fish") => FISH,
        _ => POWERSHELL,
    };
    print(script.replace("PROGRAM", program).replace("COMPLETE", COMPLETE));
    Ok(())
}

/// What may stand in place of the last of `words`, one a line, with a tabulator and a description behind it.
///
/// Nothing where a file name or free text is wanted: shells offer files then.
pub(crate) fn complete(program: &Program, mut words: Vec<Vec<u8>>) -> String {
    let current = String::from_utf8_lossy(&words.pop().unwrap_or_default()).into_owned();
    let before = words.last().map(|word| String::from_utf8_lossy(word).into_owned());
    if words.iter().any(|word| word == b"--") {
        return String::new();
    }
    // A flag that lacks its value would hide the command behind it.
    let found = find(program.root, words.clone());
    let command = *found.path.last().expect("a path begins with the program");
    let flags = Flags::of(&found.path);
    if let Some((flag, value)) = current.split_once('=').filter(|_| current.starts_with("--")) {
        let choices = flags.by_name(&flag[2..]).map_or(&[][..], |flag| flag.choices);
        return lines(
            choices.iter().map(|choice| (format!("{flag}={choice}"), "")),
            &format!("{flag}={value}"),
        );
    }
    if let Some(flag) = before.and_then(|word| flag_without_value(&flags, &word)) {
        return lines(flag.choices.iter().map(|choice| ((*choice).to_owned(), "")), &current);
    }
    if current.starts_with('-') {
        let scope = flags.scope().filter(|flag| !flags.is_given(flag.name));
        return lines(scope.map(|flag| (format!("--{}", flag.name), flag.about)), &current);
    }
    if let Arguments::OneOf(choices) = command.arguments {
        return lines(choices.iter().map(|choice| ((*choice).to_owned(), "")), &current);
    }
    let listed = command.commands.iter().filter(|command| command.is_listed() && found.unknown.is_none());
    lines(listed.map(|command| (command.name.to_owned(), command.about)), &current)
}

/// The flag that `word` names, if its value is still to come.
fn flag_without_value(flags: &Flags, word: &str) -> Option<&'static Flag> {
    let flag = match word.strip_prefix("--") {
        Some(name) => flags.by_name(name),
        None => match word.strip_prefix('-')?.chars().collect::<Vec<_>>()[..] {
            [letter] => flags.by_short(letter),
            _ => None,
        },
    };
    flag.filter(|flag| flag.kind != Kind::Bool)
}

fn lines<'a>(found: impl Iterator<Item = (String, &'a str)>, current: &str) -> String {
    let fitting = found.filter(|(word, _)| word.starts_with(current));
    fitting
        .map(|(word, about)| if about.is_empty() { word + "\n" } else { format!("{word}\t{about}\n") })
        .collect()
}

/// Bash takes `--flag=value` apart at the sign; the value alone is completed then.
const BASH: &str = r#"# Completion of PROGRAM for bash: put this into ~/.bashrc:
#   source <(PROGRAM completion bash)
_PROGRAM() {
    local word line words=()
    for word in "${COMP_WORDS[@]:1:COMP_CWORD}"; do
        [[ $word == = ]] || words+=("$word")
    done
    [[ $word == = ]] && words+=('')
    COMPREPLY=()
    while IFS= read -r line; do
        COMPREPLY+=("${line%%$'\t'*}")
    done < <("${COMP_WORDS[0]}" COMPLETE "${words[@]}" 2>/dev/null)
}
complete -o default -F _PROGRAM PROGRAM
"#;

const ZSH: &str = r#"#compdef PROGRAM
# Completion of PROGRAM for zsh: put this into ~/.zshrc, after compinit:
#   source <(PROGRAM completion zsh)
_PROGRAM() {
    local line
    local -a found
    for line in "${(@f)$("${words[1]}" COMPLETE "${(@)words[2,CURRENT]}" 2>/dev/null)}"; do
        [[ -n $line ]] && found+=("${${line%%$'\t'*}//:/\\:}:${line#*$'\t'}")
    done
    if (( ${#found} )); then
        _describe PROGRAM found
    else
        _files
    fi
}
if [[ ${funcstack[1]} == _PROGRAM ]]; then
    _PROGRAM "$@"
else
    compdef _PROGRAM PROGRAM
fi
"#;

const FISH: &str = r#"# Completion of PROGRAM for fish:
#   PROGRAM completion fish > ~/.config/fish/completions/PROGRAM.fish
function __PROGRAM_complete
    set -l words (commandline -opc)
    $words[1] COMPLETE $words[2..] (commandline -ct) 2>/dev/null
end
complete -c PROGRAM -n 'test (count (__PROGRAM_complete)) -gt 0' -f
complete -c PROGRAM -a '(__PROGRAM_complete)'
"#;

/// Older releases of PowerShell drop an empty argument unless it is quoted once more.
const POWERSHELL: &str = r#"# Completion of PROGRAM for PowerShell: put this into the file $PROFILE:
#   PROGRAM completion powershell | Out-String | Invoke-Expression
Register-ArgumentCompleter -Native -CommandName 'PROGRAM' -ScriptBlock {
    param($wordToComplete, $commandAst, $cursorPosition)
    $words = @($commandAst.CommandElements |
        Select-Object -Skip 1 |
        Where-Object { $_.Extent.EndOffset -lt $cursorPosition } |
        ForEach-Object { $_.ToString() })
    $current = "$wordToComplete"
    if ($current -eq '' -and $PSVersionTable.PSVersion -lt [version]'7.3') { $current = '""' }
    & PROGRAM COMPLETE @words $current 2>$null | ForEach-Object {
        $word, $about = $_ -split "`t", 2
        if (-not $about) { $about = $word }
        [System.Management.Automation.CompletionResult]::new($word, $word, 'ParameterValue', $about)
    }
}
"#;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scripts_name_the_program() {
        for script in [BASH, ZSH, FISH, POWERSHELL] {
            assert!(script.contains("PROGRAM COMPLETE") || script.contains(" COMPLETE "), "{script}");
        }
    }
}
