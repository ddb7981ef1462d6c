//! How long a new certificate lasts.

use super::certificate::Certificate;
use super::sign::Identity;
use super::text::date;
use cli::{Failure, warning};
use time::{Duration, OffsetDateTime};

#[derive(Clone, Copy)]
pub(super) enum Lifetime {
    /// From now. The validity period begins earlier, for clock skew.
    Days(i64),
    /// The whole validity period.
    Period(Duration),
}

impl Lifetime {
    /// No more than `old` was issued for by `issuer`. The error says why that is unknown.
    pub(super) fn like(
        old: &Certificate,
        issuer: &Identity,
        signer: &Identity,
    ) -> Result<Self, &'static str> {
        let period = old.not_after() - old.not_before();
        // k3s and older kubeadm date a certificate from the start of its CA, whenever they issue it.
        let may_be_backdated = old.not_before() <= issuer.certificate.not_before() && !old.is_from_etcdutl();
        let is_exact = (period - YEAR).abs() <= CLOCK_SKEW_MAX
            || OffsetDateTime::now_utc() - old.not_before() <= CLOCK_SKEW_MAX;
        if !period.is_positive() {
            return Err("it ends before it begins, and so has no lifetime to keep; pass --days");
        }
        if may_be_backdated && !is_exact {
            return Err(
                "it is dated from the start of its CA or earlier, so its dates do not show its lifetime; pass --days",
            );
        }
        if old.not_after() == issuer.expiry() && signer.expiry() > issuer.expiry() && period < YEAR {
            if period < CUT_PERIOD_MIN {
                return Err(
                    "it ends early, with the old CA, so its dates do not show its lifetime; pass --days",
                );
            }
            let (name, days) = (old.subject(), period.whole_days());
            warning(format!(
                "\"{name}\" ended with the old CA, and again gets only {days} days; `cert renew --days` changes that"
            ));
        }
        Ok(Self::Period(period))
    }

    /// The validity period, if it begins no earlier than `earliest`.
    pub(super) fn starting_now(self, earliest: OffsetDateTime) -> (OffsetDateTime, OffsetDateTime) {
        let now = OffsetDateTime::now_utc();
        match self {
            Self::Days(days) => {
                (earliest.max(now - CLOCK_SKEW_MAX), now.saturating_add(Duration::days(days)))
            }
            Self::Period(period) => {
                // The share that the skew has in a certificate of one day.
                let start = earliest.max(now - CLOCK_SKEW_MAX.min(period / 25));
                (start, start.saturating_add(period))
            }
        }
    }

    /// The validity period within that of `ca` and of the CAs above it.
    pub(super) fn under(self, ca: &Identity) -> Result<(OffsetDateTime, OffsetDateTime), Failure> {
        let first = ca.chain().map(Certificate::not_before).fold(OffsetDateTime::UNIX_EPOCH, Ord::max);
        let last = ca.expiry();
        if !(first..last).contains(&OffsetDateTime::now_utc()) {
            return Err(Failure::error(format!(
                "the CA is valid only from {} to {}; check the clock, or replace the CA with `etcdutl cert rotate`",
                date(first),
                date(last)
            )));
        }
        let (start, end) = self.starting_now(first);
        if end > last {
            warning(format!(
                "a certificate expires early, with its CA at {}; see `etcdutl cert rotate`",
                date(last)
            ));
        }
        Ok((start, end.min(last)))
    }
}

const CLOCK_SKEW_MAX: Duration = Duration::hours(1);
/// The lifetime of kubeadm's first certificates, which are as old as their CA.
const YEAR: Duration = Duration::days(365);
/// A shorter certificate could expire before the operator's next renewal.
const CUT_PERIOD_MIN: Duration = Duration::days(30);
