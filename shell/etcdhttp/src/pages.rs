//! Pages of the program that a member is part of, beside etcd's own.

use net::{HttpRequest, HttpResponse, LocalFuture};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

type Page = Arc<dyn Fn(HttpRequest) -> LocalFuture<HttpResponse> + Send + Sync>;

/// Pages by their paths. They stand behind the same checks of host names and origins as etcd's, and come before those of
/// the same path.
#[derive(Clone, Default)]
pub struct Pages(BTreeMap<String, Page>);

impl Pages {
    /// Adds a page at `path`, or for everything below it if it ends with a slash. It is made on a network thread and must
    /// not block.
    pub fn add<F>(&mut self, path: &str, page: impl Fn(HttpRequest) -> F + Send + Sync + 'static)
    where
        F: Future<Output = HttpResponse> + 'static,
    {
        self.0.insert(path.to_owned(), Arc::new(move |request| Box::pin(page(request))));
    }

    /// The page of `path`: its own, or the one that is nearest above it.
    pub(crate) fn find(&self, path: &str) -> Option<&Page> {
        let above = || {
            let slashes = path.rmatch_indices('/').map(|(position, _)| &path[..=position]);
            slashes.filter_map(|start| self.0.get(start)).next()
        };
        self.0.get(path).or_else(above)
    }
}

impl fmt::Debug for Pages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_page_answers() {
        let mut pages = Pages::default();
        for path in ["/", "/a/", "/a/b", "/c"] {
            pages.add(path, |_| async { HttpResponse::default() });
        }
        let found = |pages: &Pages, path: &str| {
            let page = pages.find(path)?;
            pages.0.iter().find(|(_, other)| Arc::ptr_eq(page, other)).map(|(path, _)| path.clone())
        };
        assert_eq!(found(&pages, "/a/b").as_deref(), Some("/a/b"));
        assert_eq!(found(&pages, "/a/b/c").as_deref(), Some("/a/"));
        assert_eq!(found(&pages, "/c/d").as_deref(), Some("/"));
        pages.0.remove("/");
        assert_eq!(found(&pages, "/c/d"), None);
    }
}
