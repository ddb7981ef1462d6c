//! Adapts the links of a page to the site, and checks those of the built site.

use super::{parse, site_path};
use pulldown_cmark::{Event, LinkType, Tag};
use std::collections::{BTreeMap, BTreeSet};

/// The HTML that pages may use. Anything else in angle brackets is a placeholder, such as `<name>`.
const TAGS: &[&str] = &["!--", "a", "br", "details", "img", "sub", "summary", "sup"];

/// Returns `text`, the Markdown of `page`, with placeholders escaped and links adapted.
///
/// A link to a file that `exists` in the repository but is not among the site's `files` leads to `source_url`.
/// A link to a missing file stays, so that [`broken`] finds it.
pub(super) fn rewrite(
    page: &str,
    text: &str,
    files: &BTreeSet<String>,
    source_url: &str,
    exists: impl Fn(&str) -> bool,
) -> String {
    // Links by their byte offset, and replacements by the offset and length of what they replace.
    let (mut links, mut edits) = (Vec::new(), BTreeMap::new());
    let parser = parse(text);
    let locate = |span: std::ops::Range<usize>, link: &str| {
        text[span.clone()].rfind(link).map(|at| (span.start + at, link.to_owned()))
    };
    let definitions = parser.reference_definitions().iter();
    links.extend(definitions.filter_map(|(_, definition)| locate(definition.span.clone(), &definition.dest)));
    for (event, span) in parser.into_offset_iter() {
        match event {
            Event::Start(Tag::Link { link_type: LinkType::Inline, dest_url, .. }) => {
                links.extend(locate(span, &dest_url));
            }
            Event::Html(_) | Event::InlineHtml(_) => {
                let html = &text[span.clone()];
                links.extend(attributes(html, "href").map(|(at, link)| (span.start + at, link.to_owned())));
                for (at, _) in html.match_indices('<') {
                    let name = html[at + 1..].trim_start_matches('/').split([' ', '\n', '/', '>']).next();
                    if !name.is_some_and(|name| TAGS.contains(&name)) {
                        edits.insert((span.start + at, 1), "&lt;".to_owned());
                    }
                }
            }
            _ => {}
        }
    }
    for (at, link) in links {
        let Some((target, _)) = resolve(page, &link) else { continue };
        let file = link.split('#').next().unwrap_or_default();
        if files.contains(&target) {
            edits.insert((at, file.len()), site_path(file));
        } else if exists(&target) {
            let url = format!("{}/{target}", source_url.trim_end_matches('/'));
            edits.insert((at, file.len()), url.replace(' ', "%20"));
        }
    }
    let mut text = text.to_owned();
    for ((at, length), replacement) in edits.into_iter().rev() {
        text.replace_range(at..at + length, &replacement);
    }
    text
}

/// Describes each link, image and script in `html`, the site's pages by path, whose file or anchor is missing.
pub(super) fn broken(html: &BTreeMap<String, String>, exists: impl Fn(&str) -> bool) -> Vec<String> {
    let mut broken = Vec::new();
    for (page, text) in html {
        for (_, link) in attributes(text, "href").chain(attributes(text, "src")) {
            let Some((target, anchor)) = resolve(page, link) else { continue };
            let has_anchor = |text: &String| text.contains(&format!(" id=\"{anchor}\""));
            if !exists(&target) {
                broken.push(format!("{page}: {link}: no such file"));
            } else if !anchor.is_empty() && !html.get(&target).is_none_or(has_anchor) {
                broken.push(format!("{page}: {link}: no such anchor"));
            }
        }
    }
    broken
}

/// The path from the root and the anchor that `link` in `page` names, unless it has a scheme.
pub(super) fn resolve<'a>(page: &str, link: &'a str) -> Option<(String, &'a str)> {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    if file.contains(':') {
        return None;
    }
    let mut path: Vec<&str> = page.split('/').collect();
    if !file.is_empty() {
        path.pop();
    }
    for part in file.split('/') {
        match part {
            "" | "." => {}
            ".." if path.last().is_some_and(|last| *last != "..") => drop(path.pop()),
            _ => path.push(part),
        }
    }
    Some((path.join("/"), anchor))
}

/// The values of the attribute `name` in the tags of `html`, with their byte offsets.
fn attributes<'a>(html: &'a str, name: &str) -> impl Iterator<Item = (usize, &'a str)> {
    let opening = format!(" {name}=\"");
    html.match_indices('<').filter_map(move |(start, _)| {
        let tag = html[start..].split('>').next()?;
        let at = tag.find(&opening)? + opening.len();
        Some((start + at, tag[at..].split('"').next()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: &str) {
        let files = ["README.md", "d/a.md", "d/i/README.md"].map(str::to_owned).into();
        let exists = |path: &str| ["LICENSE", "sim", "sim/README.md"].contains(&path);
        assert_eq!(rewrite("d/a.md", text, &files, "https://h/r/", exists), expected);
    }

    #[test]
    fn readmes_become_indexes() {
        check(
            "[../README.md](../README.md) [i](i/README.md#x)",
            "[../README.md](../index.md) [i](i/index.md#x)",
        );
        check("<a href=\"i/README.md\">i</a>", "<a href=\"i/index.md\">i</a>");
    }

    #[test]
    fn other_files_are_linked_in_the_repository() {
        check(
            "[a](../sim/README.md#x) [b](../sim/)",
            "[a](https://h/r/sim/README.md#x) [b](https://h/r/sim)",
        );
        check("[a]\n\n[a]: ../LICENSE", "[a]\n\n[a]: https://h/r/LICENSE");
    }

    #[test]
    fn the_rest_stays() {
        let text = "[a](a.md#x) [b](#x) [c](https://etcd.io/README.md) [d](../gone.rs) [e](../../LICENSE) \
                    `[f](../LICENSE) <id>` <https://etcd.io> <br/>\n\n<!-- end -->\n";
        check(text, text);
    }

    #[test]
    fn placeholders_are_escaped() {
        check("| a |\n|---|\n| é <name> |\n\n<address>\n", "| a |\n|---|\n| é &lt;name> |\n\n&lt;address>\n");
    }

    #[test]
    fn links_need_their_file_and_anchor() {
        let page = r##"<h1 id="x"><a href="#x"><a href="#y"><a href="../index.html#top"><a href="../index.html#x">
                       <a href="https://h/#y"><code> href="text"</code><img alt="" src="b.svg">"##;
        let html = [("d/a.html", page), ("index.html", "<h1 id=\"top\">")];
        let html = BTreeMap::from(html.map(|(path, text)| (path.to_owned(), text.to_owned())));
        let expected = [
            "d/a.html: #y: no such anchor",
            "d/a.html: ../index.html#x: no such anchor",
            "d/a.html: b.svg: no such file",
        ];
        assert_eq!(broken(&html, |path| html.contains_key(path)), expected);
    }
}
