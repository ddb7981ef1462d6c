//! What a restart would make of the configuration file, which a member reads only at its start.

use crate::program::read_config_file;
use config::{Action, Config, Field};

pub(super) struct ConfigFile {
    path: String,
    at_start: Box<Config>,
    /// The last content, and what [`ConfigFile::changes`] has found for it.
    last: (Result<String, String>, Result<Vec<String>, String>),
}

impl ConfigFile {
    /// `None` for a pipe, and for a file that is valid only together with flags.
    pub fn open(path: &str) -> Option<Self> {
        let content = stdx::gostd::arg::to_path(path).is_file().then(|| read_config_file(path))?;
        Some(Self {
            path: path.to_owned(),
            at_start: parse(path, &content).ok()?,
            last: (content, Ok(Vec::new())),
        })
    }

    /// The settings that differ from those at the start, or why the member would not start. It blocks.
    pub fn changes(&mut self) -> Result<Vec<String>, String> {
        let content = read_config_file(&self.path);
        if content != self.last.0 {
            let changes =
                parse(&self.path, &content).map(|now| config::changed_settings(&self.at_start, &now));
            self.last = (content, changes);
        }
        self.last.1.clone()
    }
}

fn parse(path: &str, content: &Result<String, String>) -> Result<Box<Config>, String> {
    match config::parse(&[format!("--config-file={path}")], &[], &|_| content.clone()) {
        Ok((Action::Run(config), _)) => Ok(config),
        Ok(_) => Err("it starts no member".to_owned()),
        Err(failure) => {
            let mut fields = failure.notices.into_iter().rev().flat_map(|notice| notice.fields);
            Err(match fields.find(|(name, _)| *name == "error") {
                Some((_, Field::Text(error))) => error,
                _ => failure.stderr,
            })
        }
    }
}
