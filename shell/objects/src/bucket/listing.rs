//! Listings that start at a name and go on page by page.

use super::failure::Failure;
use super::{BucketStore, TOKEN_LEN_MAX};
use crate::location::{Cloud, is_relative_name};
use crate::object::prefix_of;
use object_store::list::{PaginatedListOptions, PaginatedListResult};
use object_store::path::Path;
use object_store::{ListResult, ObjectMeta};
use std::sync::atomic::Ordering;
use vfs::archive_store::StoreResult;

/// As on S3. Azure's default of 5,000 could exceed the limit on a response.
const AZURE_PAGE_KEYS: usize = 1000;

type Each<'a> = &'a mut dyn FnMut(&str, &ObjectMeta);

impl BucketStore {
    /// Passes the objects below `directory` whose names sort after `after` to `each`.
    pub(super) fn list_objects(&self, directory: &str, after: &str, each: Each<'_>) -> StoreResult<()> {
        let prefix = prefix_of(directory)?;
        self.list_from(&prefix, after, &mut |name, object| {
            if name > after && name.starts_with(&prefix) {
                each(name, object);
            }
        })
    }

    /// Passes the objects below `prefix` whose names sort after `after` to `each`, and possibly others.
    fn list_from(&self, prefix: &str, after: &str, each: Each<'_>) -> StoreResult<()> {
        // SeaweedFS skips a directory that start-after names, so start a little earlier, and only inside the prefix.
        let start = after.trim_end_matches('/').strip_suffix(|_| true).unwrap_or_default();
        let is_inside = start.len() > prefix.len()
            && start.starts_with(prefix)
            && is_relative_name(after.trim_end_matches('/'));
        if is_inside && self.ignores_start.load(Ordering::Relaxed) {
            return self.list_by_levels(prefix, after, each);
        }
        let offset = is_inside.then(|| [&self.bucket.prefix, start].concat());
        let options = PaginatedListOptions { offset, ..Default::default() };
        let page = self.page(prefix, &options)?;
        let first = page.result.objects.first().map(|first| first.location.as_ref());
        let starts_early = first.zip(options.offset.as_deref()).is_some_and(|(first, offset)| first < offset);
        // Azure's startFrom is recent. A server without it is only worth avoiding once that takes several pages.
        if self.bucket.cloud == Cloud::Azure && starts_early && page.page_token.is_some() {
            self.ignores_start.store(true, Ordering::Relaxed);
            return self.list_by_levels(prefix, after, each);
        }
        self.follow(prefix, options, page, &mut |page| self.visit(&page.objects, each))
    }

    /// Lists each directory on the path to `after` without its subdirectories, and in full only those that sort later.
    fn list_by_levels(&self, prefix: &str, after: &str, each: Each<'_>) -> StoreResult<()> {
        for (slash, _) in after.match_indices('/').filter(|(slash, _)| slash + 1 >= prefix.len()) {
            self.list_later(&after[..=slash], after, each)?;
        }
        if prefix.is_empty() { self.list_later("", after, each) } else { Ok(()) }
    }

    fn list_later(&self, level: &str, after: &str, each: Each<'_>) -> StoreResult<()> {
        for directory in self.list_level(level, each)?.into_iter().map(|name| name + "/") {
            if *directory > *after {
                self.list_from(&directory, "", each)?;
            }
        }
        Ok(())
    }

    /// Passes the objects directly below `prefix` to `each`, and returns the full names of the directories there.
    pub(super) fn list_level(&self, prefix: &str, each: Each<'_>) -> StoreResult<Vec<String>> {
        let options = PaginatedListOptions { delimiter: Some("/".into()), ..Default::default() };
        let (page, mut names) = (self.page(prefix, &options)?, Vec::new());
        self.follow(prefix, options, page, &mut |page| {
            self.visit(&page.objects, each);
            names.extend(page.common_prefixes.iter().filter_map(|key| self.name_of(key)).map(str::to_owned));
        })?;
        Ok(names)
    }

    fn page(&self, prefix: &str, options: &PaginatedListOptions) -> StoreResult<PaginatedListResult> {
        let max_keys = (self.bucket.cloud == Cloud::Azure).then_some(AZURE_PAGE_KEYS);
        let options = PaginatedListOptions { max_keys, ..options.clone() };
        let (client, keys) = (self.client.clone(), [&self.bucket.prefix, prefix].concat());
        let page =
            self.runtime.spawn(async move { Ok(client.api().list_paginated(Some(&keys), options).await?) });
        page.wait().map_err(|failure| self.error("list", prefix, &failure))
    }

    /// Passes `page`, which `options` produced, and all later ones to `each`.
    fn follow(
        &self,
        prefix: &str,
        mut options: PaginatedListOptions,
        mut page: PaginatedListResult,
        each: &mut dyn FnMut(ListResult),
    ) -> StoreResult<()> {
        loop {
            // On S3 the last key is preferred to the token: with a token from SeaweedFS 4.09, the listing silently ends early.
            let is_by_key = self.bucket.cloud == Cloud::S3 && options.delimiter.is_none();
            let last = last_key(&page.result.objects).filter(|_| is_by_key);
            // A folder marker is listed again after itself.
            page.result.objects.retain(|object| Some(object.location.as_ref()) != options.offset.as_deref());
            each(page.result);
            let Some(token) = page.page_token.filter(|token| !token.is_empty()) else { return Ok(()) };
            let advances = match &last {
                Some(key) => last > options.offset && key.len() <= TOKEN_LEN_MAX,
                None => options.page_token.as_ref() != Some(&token) && token.len() <= TOKEN_LEN_MAX,
            };
            if !advances {
                return Err(self.error("list", prefix, &Failure::Malformed));
            }
            (options.page_token, options.offset) = (last.is_none().then_some(token), last);
            page = self.page(prefix, &options)?;
        }
    }

    fn visit(&self, objects: &[ObjectMeta], each: Each<'_>) {
        for object in objects {
            if let Some(name) = self.name_of(&object.location) {
                each(name, object);
            }
        }
    }

    fn name_of<'a>(&self, key: &'a Path) -> Option<&'a str> {
        key.as_ref().strip_prefix(&self.bucket.prefix).filter(|name| is_relative_name(name))
    }
}

/// The key to continue after. `object_store` removes the final slash of a folder marker, which can put that before others.
fn last_key(objects: &[ObjectMeta]) -> Option<String> {
    match objects {
        [.., before, last] if last.size == 0 && last.location < before.location => None,
        [only] if only.size == 0 => None,
        objects => objects.last().map(|last| last.location.to_string()),
    }
}
