//! Builds the manual as a static site with mdBook, and checks its links.
//!
//! The pages are written for the repository. mdBook gets a copy of `docs/` and of the top-level pages in the same
//! layout, with the changes of [`links::rewrite`] and the table of contents of [`navigation::summary`].

mod links;
mod navigation;

use crate::{conda, process};
use anyhow::{Context, ensure};
use pulldown_cmark::Parser;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Where links that leave the site lead.
#[derive(clap::Args)]
pub struct Options {
    /// The URL of the repository's files, such as `https://HOST/OWNER/NAME/blob/main`. The default is this work tree.
    #[arg(long, value_name = "URL")]
    source_url: Option<String>,
}

/// The text of each Markdown file, by its path from the repository's root.
type Pages = BTreeMap<String, String>;

/// Writes the site to `target/book`.
///
/// # Errors
/// When a page is not in the navigation, or a link or an anchor is broken.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let (root, site) = (process::root(), process::target().join("book"));
    let stage = process::target().join("book-source");
    let source_url = options.source_url.clone().unwrap_or_else(|| format!("file://{}", root.display()));
    let files = files(&root)?;
    let mut pages = Pages::new();
    if stage.exists() {
        fs::remove_dir_all(&stage)?;
    }
    for file in &files {
        let mut bytes = fs::read(root.join(file)).with_context(|| format!("cannot read {file}"))?;
        if file.ends_with(".md") {
            let text = String::from_utf8(bytes).with_context(|| format!("{file} is not UTF-8"))?;
            bytes = links::rewrite(file, &text, &files, &source_url, |path| root.join(path).exists()).into();
            pages.insert(file.clone(), text);
        }
        let copy = stage.join("src").join(site_path(file));
        fs::create_dir_all(copy.parent().unwrap_or(&stage))?;
        fs::write(copy, bytes)?;
    }
    fs::write(stage.join("src/SUMMARY.md"), navigation::summary(&pages)?)?;
    for name in ["book.toml", "site.css"] {
        fs::copy(root.join("xtask/src/book").join(name), stage.join(name))?;
    }

    let mut mdbook = Command::new(conda::pinned("mdbook", "mdbook=0.5.2")?);
    process::run(mdbook.env("MDBOOK_LOG", "warn").arg("build").arg(&stage).arg("--dest-dir").arg(&site))?;

    let mut html = BTreeMap::new();
    for page in pages.keys() {
        let path = Path::new(&site_path(page)).with_extension("html");
        let text = fs::read_to_string(site.join(&path)).with_context(|| format!("mdBook left out {page}"))?;
        html.insert(path.display().to_string(), text);
    }
    let broken = links::broken(&html, |path| site.join(path).is_file());
    ensure!(broken.is_empty(), "broken links in {}:\n{}", site.display(), broken.join("\n"));
    println!("{} pages; open {}", pages.len(), site.join("index.html").display());
    Ok(())
}

/// The files of the site, including those that are not committed yet.
fn files(root: &Path) -> anyhow::Result<BTreeSet<String>> {
    let mut git = Command::new("git");
    git.current_dir(root).args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
    let listed = process::output(git.args(["docs", ":(glob)*.md"]))?;
    Ok(listed.split('\0').filter(|file| root.join(file).is_file()).map(str::to_owned).collect())
}

/// A web server shows `index.html` for a directory, where a repository shows `README.md`.
fn site_path(path: &str) -> String {
    match path.strip_suffix("README.md") {
        Some(directory) if directory.is_empty() || directory.ends_with('/') => format!("{directory}index.md"),
        _ => path.to_owned(),
    }
}

fn parse(text: &str) -> Parser<'_> {
    Parser::new_ext(text, pulldown_cmark::Options::ENABLE_TABLES)
}
