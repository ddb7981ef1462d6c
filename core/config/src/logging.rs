//! The settings of the log.

use crate::error::Error;
use crate::file::{Node, yaml};
use crate::flag::Kind;
use crate::settings::Settings;
use serde::Deserialize;

/// How grave a line of the log is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Everything else.
    Debug,
    /// A change of state.
    Info,
    /// Odd but handled.
    Warn,
    /// An operator must act.
    Error,
    /// A bug.
    DPanic,
    /// A bug that ends the program.
    Panic,
    /// Ends the program.
    Fatal,
}

impl Level {
    /// Reads a level as typed, in any case; empty is info.
    ///
    /// # Errors
    /// [`Error::LogLevel`] for any other word.
    pub fn parse(text: &str) -> Result<Self, Error> {
        match text.to_ascii_lowercase().as_str() {
            "debug" => Ok(Self::Debug),
            "info" | "" => Ok(Self::Info),
            "warn" | "warning" => Ok(Self::Warn),
            "error" => Ok(Self::Error),
            "dpanic" => Ok(Self::DPanic),
            "panic" => Ok(Self::Panic),
            "fatal" => Ok(Self::Fatal),
            _ => Err(Error::LogLevel(text.to_owned())),
        }
    }
}

/// The form of a line of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// One JSON object.
    Json,
    /// Columns with tabs.
    Console,
    /// The text lines of etcd 3.4 (`--logger=capnslog`).
    Capnslog,
}

/// The settings of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logging {
    /// Least level that is written.
    pub level: Level,
    /// Form of a line.
    pub style: Style,
    /// `default`, `stderr`, `stdout`, `systemd/journal` or paths of files; sorted, without doubles.
    pub outputs: Vec<String>,
    /// How the one output is rotated, if it is.
    pub rotation: Option<Rotation>,
}

/// How a file of the log is rotated (`--log-rotation-config-json`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Rotation {
    /// MB that a file may have; 0 is 100.
    #[serde(alias = "maxSize", alias = "MaxSize")]
    pub maxsize: u32,
    /// Days that old files are kept; 0 is for ever.
    #[serde(alias = "maxAge", alias = "MaxAge")]
    pub maxage: u32,
    /// Old files that are kept; 0 is all.
    #[serde(alias = "maxBackups", alias = "MaxBackups")]
    pub maxbackups: u32,
    /// Names have local time.
    #[serde(alias = "localTime", alias = "LocalTime")]
    pub localtime: bool,
    /// Old files are compressed.
    #[serde(alias = "Compress")]
    pub compress: bool,
}

impl Rotation {
    /// As in Go, keys are case-insensitive, unknown ones and `null` are skipped, and a negative limit counts as 0.
    fn parse(json: &str) -> Result<Self, String> {
        let mut rotation = Self::default();
        let entries = match yaml::parse(json.trim())? {
            Node::Null => return Ok(rotation),
            Node::Map(entries) => entries,
            _ => return Err(r#"expected a JSON object such as {"maxsize": 100}"#.to_owned()),
        };
        for (key, node) in entries.iter().filter(|(_, node)| **node != Node::Null) {
            let limit = || {
                let number = match node {
                    Node::Number(text) | Node::Text(text) => text.parse::<i64>().ok(),
                    _ => None,
                };
                let number = number.ok_or_else(|| format!("{key} must be an integer"));
                number.map(|number| u32::try_from(number.max(0)).unwrap_or(u32::MAX))
            };
            let switch = || {
                let text = node.as_flag(Kind::Bool).map_err(|_| format!("{key} must be true or false"));
                text.map(|text| text.as_deref() == Some("true"))
            };
            match key.to_ascii_lowercase().as_str() {
                "maxsize" => rotation.maxsize = limit()?,
                "maxage" => rotation.maxage = limit()?,
                "maxbackups" => rotation.maxbackups = limit()?,
                "localtime" => rotation.localtime = switch()?,
                "compress" => rotation.compress = switch()?,
                _ => {}
            }
        }
        Ok(rotation)
    }
}

impl Default for Logging {
    fn default() -> Self {
        Self {
            level: Level::Info,
            style: Style::Json,
            outputs: vec![DEFAULT_OUTPUT.to_owned()],
            rotation: None,
        }
    }
}

impl Logging {
    pub(crate) fn from_settings(settings: &Settings) -> Result<Self, Error> {
        let logger = settings.text("logger");
        if !["zap", "capnslog"].contains(&logger) {
            return Err(Error::Logger(logger.to_owned()));
        }
        let outputs = settings.list("log-outputs").to_vec();
        if outputs.len() > 1 && outputs.iter().any(|output| output == DEFAULT_OUTPUT) {
            return Err(Error::LogOutputs);
        }
        let mut rotation = None;
        if settings.bool("enable-log-rotation") {
            let files = outputs.iter().filter(|output| !STREAMS.contains(&output.as_str())).count();
            if files > 1 || (outputs.len() == 1 && files == 0 && outputs[0] != "systemd/journal") {
                return Err(Error::LogRotation);
            }
            rotation = Some(
                Rotation::parse(settings.text("log-rotation-config-json"))
                    .map_err(Error::LogRotationConfig)?,
            );
        }
        let level = Level::parse(settings.text("log-level"))?;
        let style = match (logger, settings.text("log-format")) {
            ("capnslog", "" | "json" | "console") => Style::Capnslog,
            (_, "" | "json") => Style::Json,
            (_, "console") => Style::Console,
            (_, other) => return Err(Error::LogFormat(other.to_owned())),
        };
        Ok(Self { level, style, outputs, rotation })
    }
}

const DEFAULT_OUTPUT: &str = "default";
const STREAMS: [&str; 4] = [DEFAULT_OUTPUT, "stderr", "stdout", "systemd/journal"];
