//! Items of released versions that newer ones replace.

impl crate::overload::Overload {
    /// Shares this with one boot of `member`.
    #[deprecated(since = "0.3.0", note = "set `node::Features::offload` to `Overload::offload`")]
    #[allow(deprecated)]
    pub fn attach(&self, member: &mut node::Member) {
        let (responses, reads) = self.offload();
        member.share(responses, reads);
    }
}
