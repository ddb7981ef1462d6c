//! Which client an RPC counts against, and whether it is admitted (contract C29).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::{Rc, Weak};

use admission::{Account, Charge, Rejection};
use http::{HeaderMap, HeaderValue, request};
use net::{Code, Peer, Status};

use crate::activity::Activity;

/// A server's policy for its clients, on one thread.
pub trait Admission {
    /// The user of a token, if it is valid now.
    fn user(&self, token: &[u8]) -> Option<String>;

    /// Opens an account for one connection. `is_translated` means that an HTTP handler, such as the JSON gateway, makes
    /// the RPCs.
    fn open(&self, peer: &Peer, user: Option<&str>, is_translated: bool) -> Rc<Account>;

    /// Admits the start of the RPC `path` on a connection that has `in_flight` others.
    ///
    /// # Errors
    /// The status with which the RPC is rejected.
    fn admit(&self, account: &Account, path: &str, in_flight: usize) -> Result<(), Status>;

    /// Counts that the RPC `path` ends with the error `status`. The transport sends none without this call.
    fn count_failure(&self, _account: &Account, _path: &str, _status: &Status) {}

    /// Counts a rejection by the transport; returns what the client is told.
    fn reject(&self, account: &Account, rejection: Rejection) -> Status;
}

/// The status that ends an RPC. Only [`Accounts::ending`] makes one, so no error reaches a client without being counted.
#[derive(Clone, Copy)]
pub(crate) struct Ending<'a>(&'a Status);

impl Ending<'_> {
    pub fn write_to(self, headers: &mut HeaderMap) {
        crate::status::write_to(self.0, headers);
    }
}

/// The accounts of one connection. There can be several, because a proxy sends the RPCs of many users on one
/// connection.
pub(crate) struct Accounts {
    admission: Option<Rc<dyn Admission>>,
    peer: Rc<Peer>,
    is_translated: bool,
    anonymous: Rc<Account>,
    last: RefCell<Option<(HeaderValue, Rc<Account>)>>,
    users: RefCell<BTreeMap<String, Weak<Account>>>,
}

impl Accounts {
    pub fn new(admission: Option<Rc<dyn Admission>>, peer: Rc<Peer>, is_translated: bool) -> Rc<Self> {
        let anonymous =
            admission.as_ref().map_or_else(Account::detached, |it| it.open(&peer, None, is_translated));
        Rc::new(Self {
            admission,
            peer,
            is_translated,
            anonymous,
            last: RefCell::default(),
            users: RefCell::default(),
        })
    }

    /// The account of the connection's certificate or address.
    pub fn anonymous(&self) -> &Rc<Account> {
        &self.anonymous
    }

    /// The account of the last user who has sent a token, or else the anonymous one.
    pub fn latest(&self) -> Rc<Account> {
        self.last.borrow().as_ref().map_or(&self.anonymous, |(_, account)| account).clone()
    }

    /// The account of the user whose valid token is in `headers`.
    pub fn of_user(&self, headers: &HeaderMap) -> Option<Rc<Account>> {
        let admission = self.admission.as_ref()?;
        let find =
            |name: &str| headers.iter().find(|(known, _)| known.as_str() == name).map(|(_, value)| value);
        let token = find("token").or_else(|| find("authorization"))?;
        let last = &mut *self.last.borrow_mut();
        if let Some((_, account)) = last.as_ref().filter(|(known, _)| known == token) {
            return Some(account.clone());
        }
        let (user, users) = (admission.user(token.as_bytes())?, &mut *self.users.borrow_mut());
        let account = users.get(&user).and_then(Weak::upgrade).unwrap_or_else(|| {
            let account = admission.open(&self.peer, Some(&user), self.is_translated);
            users.retain(|_, account| account.strong_count() > 0);
            users.insert(user, Rc::downgrade(&account));
            account
        });
        // A copy: the header is a slice of the connection's read buffer.
        *last = HeaderValue::from_bytes(token.as_bytes()).ok().map(|token| (token, account.clone()));
        Some(account)
    }

    /// Admits the RPC with this `head`, and charges the memory that it needs apart from its messages.
    pub fn admit(&self, activity: &Activity, head: &request::Parts) -> Result<Charge, Status> {
        let account = activity.account_for(&head.headers);
        if let Some(admission) = &self.admission {
            admission.admit(&account, head.uri.path(), activity.calls.get())?;
        }
        let headers: usize = head.headers.values().map(|value| HEADER_BYTES + value.len()).sum();
        Ok(Charge::intake(account, (RPC_BYTES + headers) as u64))
    }

    /// Counts `status` unless it is OK.
    pub fn ending<'a>(&self, account: &Account, path: &str, status: &'a Status) -> Ending<'a> {
        if let Some(admission) = self.admission.as_ref().filter(|_| status.code != Code::Ok) {
            admission.count_failure(account, path, status);
        }
        Ending(status)
    }

    pub fn reject(&self, account: &Account, rejection: Rejection) -> Status {
        match &self.admission {
            Some(admission) => admission.reject(account, rejection),
            None => Status::new(Code::ResourceExhausted, rejection.to_string()),
        }
    }
}

impl fmt::Debug for Accounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Accounts").field("anonymous", self.anonymous.client().name()).finish_non_exhaustive()
    }
}

/// The estimated memory of an RPC: its stream, its task and the handler's future.
const RPC_BYTES: usize = 4 << 10;
/// The estimated memory of one entry of a header map.
const HEADER_BYTES: usize = 128;
