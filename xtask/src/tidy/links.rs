//! Relative links and anchors in Markdown files resolve, and so do the paths of pages that any file names.

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use std::collections::BTreeSet;
use std::path::Path;

/// Adds a line to `breaches` for each broken reference in `text`, the file at `path` below `root`.
pub(super) fn check(root: &Path, path: &str, text: &str, breaches: &mut Vec<String>) {
    let read = |target: &Path| {
        let target = root.join(target);
        // Directories and images exist, but have no anchors.
        target.exists().then(|| std::fs::read_to_string(target).unwrap_or_default())
    };
    breaches.extend(broken(Path::new(path), text, read));
}

fn broken(path: &Path, text: &str, read: impl Fn(&Path) -> Option<String>) -> BTreeSet<String> {
    let root = Path::new("");
    let mut references: Vec<_> = page_paths(text).map(|found| (root, found)).collect();
    if is_markdown(path) {
        references.extend(relative_links(text).map(|found| (path.parent().unwrap_or(root), found)));
    }
    let mut breaches = BTreeSet::new();
    for (base, (offset, reference)) in references {
        let (file, anchor) = reference.split_once('#').unwrap_or((&reference, ""));
        let target = if file.is_empty() { path.to_path_buf() } else { base.join(file) };
        let missing = match read(&target) {
            None => "file",
            Some(page) if is_markdown(&target) && !anchor.is_empty() && !anchors(&page).contains(anchor) => {
                "heading"
            }
            Some(_) => continue,
        };
        let line = text[..offset].matches('\n').count() + 1;
        breaches.insert(format!("{}:{line}: {reference}: no such {missing}", path.display()));
    }
    breaches
}

fn is_markdown(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

/// The targets of links and images that have no scheme, with their byte offsets.
fn relative_links(text: &str) -> impl Iterator<Item = (usize, String)> {
    Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter().filter_map(
        |(event, range)| match event {
            Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. })
                if !dest_url.contains([':', '@']) =>
            {
                Some((range.start, dest_url.into_string()))
            }
            _ => None,
        },
    )
}

/// The words that start with `docs/` and name a Markdown file, with their byte offsets.
fn page_paths(text: &str) -> impl Iterator<Item = (usize, String)> {
    let is_in_path = |c: char| c.is_alphanumeric() || "/.-_#".contains(c);
    text.match_indices("docs/").filter_map(move |(offset, _)| {
        let word = text[offset..].split(|c| !is_in_path(c)).next()?.trim_end_matches('.');
        let is_page =
            !text[..offset].ends_with(is_in_path) && is_markdown(Path::new(word.split('#').next()?));
        is_page.then(|| (offset, word.to_owned()))
    })
}

/// The anchors that GitHub gives to the headings of `page`.
fn anchors(page: &str) -> BTreeSet<String> {
    let (mut anchors, mut heading) = (BTreeSet::new(), String::new());
    for event in Parser::new_ext(page, Options::ENABLE_TABLES) {
        match event {
            Event::Start(Tag::Heading { .. }) => heading.clear(),
            Event::Text(text) | Event::Code(text) => heading.push_str(&text),
            Event::End(TagEnd::Heading(_)) => {
                let mut slug = heading.to_lowercase().replace(' ', "-");
                slug.retain(|c| c.is_alphanumeric() || "-_".contains(c));
                let (mut anchor, mut repeats) = (slug.clone(), 0);
                while !anchors.insert(anchor) {
                    repeats += 1;
                    anchor = format!("{slug}-{repeats}");
                }
            }
            _ => {}
        }
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only `$/a.md` exists. `$` stands for `docs`, which keeps the rule away from these examples.
    fn found(path: &str, text: &str) -> Vec<String> {
        let page = "# 2.3 The `--x` flag\n## Twice\n## Twice\n```sh\n# comment\n```\n";
        let read = |path: &Path| (path == Path::new("docs").join("a.md")).then(|| page.to_owned());
        let breaches = broken(Path::new(&path.replace('$', "docs")), &text.replace('$', "docs"), read);
        breaches.iter().map(|breach| breach.replace("docs", "$")).collect()
    }

    #[test]
    fn links_need_their_file_and_heading() {
        let text = "[a](a.md#23-the---x-flag) [b](#twice-1) [c](https://etcd.io/$/c.md) `[d](d.md)`\n\
                    [e](#comment)\n![f](f.svg)\n[g]\n\n[g]: a.md#twice-2";
        let expected = [
            "$/a.md:2: #comment: no such heading",
            "$/a.md:3: f.svg: no such file",
            "$/a.md:4: a.md#twice-2: no such heading",
        ];
        assert_eq!(found("$/a.md", text), expected);
    }

    #[test]
    fn sources_name_pages_from_the_root() {
        let text = "// See `$/a.md 3` and $/b.md.\nf[0](x); // $/a.md#gone";
        let expected = ["src/x.rs:1: $/b.md: no such file", "src/x.rs:2: $/a.md#gone: no such heading"];
        assert_eq!(found("src/x.rs", text), expected);
    }
}
