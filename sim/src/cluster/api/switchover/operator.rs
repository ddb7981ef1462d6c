//! The operator's commands. They die at any request, and their requests and responses are lost or arrive late.

use super::{Destination, Shared};
use crate::cluster::api::client::authenticate;
use crate::cluster::api::host::SimHost;
use extapi::switchover;
use extapi::switchover::{Primary, Report, Request, Site, Sites, Step};
use service::api::error;
use service::standby::Wish;
use service::wait::{timeout, unless};
use service::{Caller, Clock, Credentials};
use std::cell::{Cell, RefCell};
use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// How long a command waits for a response that was lost.
const LOSS_TIMEOUT: Duration = Duration::from_secs(1);
/// Logins for one request, since each change of the auth store outdates a JWT.
const LOGINS_MAX: u32 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Switchover,
    Abort,
}

/// An action, and the standby in `--standby`.
pub type Command = (Action, usize);

/// What becomes of one request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Served,
    RequestLost,
    ResponseLost,
    /// It arrives after its command has given up on it, perhaps during a later one.
    Delayed,
    /// The command dies before it sends it.
    NeverSent,
    /// The command dies before the response.
    Orphaned,
}

/// One run of `etcdctl`.
pub struct Operator {
    pub shared: Rc<Shared>,
    standby: usize,
    /// Another command, which starts when this one begins the step.
    rival: Cell<Option<(Step, Command)>>,
    /// For the primary and the standby, after a login.
    tokens: Rc<[RefCell<Option<Credentials>>; 2]>,
    is_dead: Cell<bool>,
    /// Whether the standby has written to its own backup target in this run.
    has_checked_backup: Cell<bool>,
}

/// Starts a command whose outcome only has to be truthful.
pub fn launch(
    shared: &Rc<Shared>,
    (action, standby): Command,
    rival: Option<(Step, Command)>,
    delay: Duration,
) {
    let operator = Operator::new(shared, standby);
    operator.rival.set(rival);
    shared.commands.update(|count| count + 1);
    shared.world.executor.spawn(async move {
        let shared = operator.shared.clone();
        shared.world.executor.sleep(delay).await;
        let death = poll_fn(|_| if operator.is_dead.get() { Poll::Ready(()) } else { Poll::Pending });
        if unless(operator.perform(action), death).await.is_none() {
            shared.world.reach("commands that died");
        }
        shared.commands.update(|count| count - 1);
    });
}

impl Operator {
    pub fn new(shared: &Rc<Shared>, standby: usize) -> Self {
        let (rival, tokens, is_dead, has_checked_backup) = Default::default();
        Self { shared: shared.clone(), standby, rival, tokens, is_dead, has_checked_backup }
    }

    /// Runs a command, and compares what it reports with the truth.
    pub async fn perform(&self, action: Action) -> Result<(), String> {
        let world = &self.shared.world;
        self.has_checked_backup.set(false);
        let was_handed_over = self.shared.checks.borrow().handed_to.is_some();
        let result = match action {
            Action::Switchover => switchover::run(self).await.map(|outcome| !outcome.was_complete),
            Action::Abort => switchover::abort(self, false).await,
        };
        let checks = self.shared.checks.borrow();
        let is_true = match (&result, action) {
            (Ok(_), Action::Switchover) => checks.promoted.is_some_and(|it| it.standby == self.standby),
            (Ok(_), Action::Abort) => !was_handed_over,
            // No command here promotes without a handover.
            (Err(error), _) if error.cause.contains("without a handover") => false,
            (Err(error), _) if error.primary == Primary::HandedOver => checks.handed_to.is_some(),
            (Err(error), _) => error.primary != Primary::Unsealed || !was_handed_over,
        };
        if !is_true {
            world.violate(format!("{action:?} reports {result:?}, which is untrue"));
        }
        match (&result, action) {
            (Ok(true), Action::Abort) => world.reach("aborts"),
            (Err(error), Action::Abort) if error.primary == Primary::HandedOver => {
                world.reach("aborts after the handover")
            }
            (Err(error), _) if error.primary == Primary::Unsealed => world.reach("switchovers that gave up"),
            _ => {}
        }
        result.map(drop).map_err(|error| error.to_string())
    }

    pub async fn send(&self, site: Site, request: Request) -> Result<Report, String> {
        // The more often a request is sent, the less likely it meets a fault.
        let one_in = match request {
            Request::Inspect => 400,
            Request::Poll => 60,
            Request::Probe | Request::CheckBackup => 20,
            _ => 3,
        };
        let shared = self.shared.clone();
        self.exchange(site, one_in, async move |caller| {
            shared.checks.borrow_mut().may_be_unsealed |= request == Request::Unseal;
            service::switchover::serve(caller, request.clone()).await
        })
        .await
    }

    /// `etcdctl standby promote`.
    pub async fn promote(&self, wish: Wish) -> Result<node::standby::Status, String> {
        self.exchange(Site::Standby, u64::MAX, async move |caller| {
            service::standby::promote(caller, wish.clone()).await
        })
        .await
    }

    /// Starts the faults and the rival command of `step`.
    fn enter(&self, step: Step) {
        let world = &self.shared.world;
        self.shared.aim_at(step);
        if let Some((_, command)) = self.rival.get().filter(|(at, _)| *at == step) {
            self.rival.set(None);
            world.reach(match command {
                (Action::Abort, _) => "concurrent aborts",
                (_, standby) if standby == self.standby => "concurrent switchovers",
                _ => "concurrent switchovers to another standby",
            });
            launch(&self.shared, command, None, self.shared.draw_delay());
        }
    }

    async fn die<T>(&self) -> T {
        self.is_dead.set(true);
        pending().await
    }

    fn draw_fate(&self, one_in: u64) -> Fate {
        let world = &self.shared.world;
        if !self.shared.has_faults.get() || world.below(one_in) > 0 {
            return Fate::Served;
        }
        let (fate, name) = match world.below(6) {
            0 => (Fate::RequestLost, "lost requests"),
            1 => (Fate::ResponseLost, "lost responses"),
            2 | 3 => (Fate::Delayed, "delayed requests"),
            4 => return Fate::NeverSent,
            _ => return Fate::Orphaned,
        };
        world.reach(name);
        fate
    }

    /// One RPC, of which one in `one_in` meets a fault. Its handler is a task of its own, and outlives the command.
    async fn exchange<T: 'static>(
        &self,
        site: Site,
        one_in: u64,
        handler: impl AsyncFn(&Caller<SimHost>) -> service::Result<T> + 'static,
    ) -> Result<T, String> {
        let (shared, tokens, fate) = (self.shared.clone(), self.tokens.clone(), self.draw_fate(one_in));
        let place =
            if site == Site::Primary { Destination::Primary } else { Destination::Standby(self.standby) };
        let executor = &self.shared.world.executor;
        let (slot, task) = (Rc::new(RefCell::new(None)), executor.current());
        if !matches!(fate, Fate::RequestLost | Fate::NeverSent) {
            let slot = slot.clone();
            shared.requests.update(|count| count + 1);
            executor.spawn(async move {
                shared.world.think(if fate == Fate::Delayed { 8000 } else { 2 }).await;
                let token = &tokens[usize::from(place != Destination::Primary)];
                let response = match shared.connect(place) {
                    Some(host) => host.run(Box::pin(serve(&shared, &host, token, handler))).await,
                    None => None,
                };
                shared.world.think(2).await;
                slot.replace(Some(response.unwrap_or_else(|| Err("no connection".into()))));
                shared.world.executor.wake_at(shared.world.now(), task);
                shared.requests.update(|count| count - 1);
            });
        }
        match fate {
            Fate::Served => poll_fn(|_| slot.take().map_or(Poll::Pending, Poll::Ready)).await,
            Fate::NeverSent | Fate::Orphaned => self.die().await,
            _ => timeout(executor, LOSS_TIMEOUT, pending()).await.ok_or_else(|| "no response".into()),
        }
    }
}

/// Runs `handler` as root, and logs in as the client library does.
async fn serve<T>(
    shared: &Shared,
    host: &Rc<SimHost>,
    token: &RefCell<Option<Credentials>>,
    handler: impl AsyncFn(&Caller<SimHost>) -> service::Result<T>,
) -> Result<T, String> {
    let attempts = async {
        for _ in 0..LOGINS_MAX {
            let known = token.borrow().clone();
            let credentials = match known {
                Some(credentials) => credentials,
                None if shared.scenario.has_auth => log_in(host, "root").await?,
                None => Credentials::None,
            };
            token.replace(Some(credentials.clone()));
            match handler(&Caller::new(host, credentials)).await {
                Err(error) if error == error::INVALID_AUTH_TOKEN || error == error::OLD_AUTH_REVISION => {
                    token.take()
                }
                result => return result,
            };
        }
        Err(error::INVALID_AUTH_TOKEN.into())
    };
    attempts.await.map_err(|error| error.to_string())
}

pub async fn log_in(host: &Rc<SimHost>, user: &str) -> service::Result<Credentials> {
    authenticate(&Caller::new(host, Credentials::None), user).await
}

impl Sites for Operator {
    async fn request(&self, site: Site, request: Request) -> Result<Report, String> {
        if request == Request::Seal && self.shared.scenario.has_faults {
            self.shared.prepare_seal().await;
            self.enter(Step::Sealing);
        }
        if matches!(request, Request::Seal | Request::HandOver { .. } | Request::Unseal) {
            // A seal that ends the wait of a handover leaves its own command too far behind.
            if request != Request::Seal || self.shared.world.below(4) == 0 {
                self.shared.meet_rival().await;
            }
            self.shared.send_volley();
        }
        // The worst moments, at which no site serves.
        let is_critical = matches!(request, Request::HandOver { .. } | Request::Promote { .. });
        if is_critical && self.shared.has_faults.get() && self.shared.world.below(4) == 0 {
            return self.die().await;
        }
        if request == Request::Probe && !self.has_checked_backup.get() {
            self.shared
                .world
                .violate("a switchover goes on although the standby may be unable to archive".to_owned());
        }
        let is_check = request == Request::CheckBackup;
        let response = self.send(site, request).await;
        self.has_checked_backup.update(|before| before || (is_check && response.is_ok()));
        response
    }

    async fn pause(&self, _: u64) -> Result<(), String> {
        self.shared.world.executor.sleep(Duration::from_millis(20)).await;
        let is_interrupted = self.shared.has_faults.get() && self.shared.world.below(500) == 0;
        if is_interrupted { Err("interrupted".into()) } else { Ok(()) }
    }

    fn begin(&self, step: Step) {
        if !matches!(step, Step::Sealing | Step::CheckingBackup) {
            self.enter(step);
        }
    }

    fn warn(&self, _: &str) {}
}
