//! Headless Chromium, driven by the DevTools protocol over a pipe.

use crate::directory::Scratch;
use crate::program::skip;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// A browser with one tab, which can reach only 127.0.0.1. It is closed when the value is dropped.
pub struct Browser {
    child: Child,
    messages: Receiver<Value>,
    commands: u64,
    session: Option<Value>,
    errors: Vec<String>,
    _profile: Scratch,
}

impl Browser {
    /// Starts `chromium` from `PATH`, or skips the test if there is none.
    ///
    /// # Panics
    /// If it does not start; and as [`skip`].
    pub fn start(name: &str) -> Option<Self> {
        if !Command::new("chromium").arg("--version").output().is_ok_and(|output| output.status.success()) {
            skip("chromium is not installed");
            return None;
        }
        let profile = Scratch::new(&format!("{name}-browser"));
        let mut command = Command::new("sh");
        // The protocol uses descriptors 3 and 4.
        command.args(["-c", "exec chromium \"$@\" 3<&0 4>&1 </dev/null >&2", "sh"]).args(FLAGS);
        command.arg(format!("--user-data-dir={}", profile.path().display()));
        // Chromium does not start as root with its sandbox.
        command.args(rustix::process::geteuid().is_root().then_some("--no-sandbox"));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().expect("sh can be started");
        let output = BufReader::new(child.stdout.take().expect("standard output is piped"));
        let (sender, messages) = channel();
        std::thread::spawn(move || {
            let mut parsed = output.split(0).map_while(|message| serde_json::from_slice(&message.ok()?).ok());
            parsed.try_for_each(|message| sender.send(message))
        });
        let mut browser =
            Self { child, messages, commands: 0, session: None, errors: Vec::new(), _profile: profile };
        let tab = browser.call("Target.createTarget", json!({ "url": "about:blank" }));
        let attached =
            browser.call("Target.attachToTarget", json!({ "targetId": tab["targetId"], "flatten": true }));
        browser.session = Some(attached["sessionId"].clone());
        browser.call("Runtime.enable", json!({}));
        browser.call("Log.enable", json!({}));
        Some(browser)
    }

    /// Loads `url`.
    pub fn open(&mut self, url: &str) {
        self.call("Page.navigate", json!({ "url": url }));
        self.wait_until(&format!("location.href === {} && document.readyState === 'complete'", json!(url)));
    }

    /// Sets the size of the viewport, in CSS pixels.
    pub fn resize(&mut self, width: u32, height: u32) {
        let metrics = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", metrics);
    }

    /// Presses the mouse button on the first element that matches `selector`, runs `meanwhile`, and releases the button.
    pub fn click_slowly(&mut self, selector: &str, meanwhile: impl FnOnce(&mut Self)) {
        let middle = format!(
            "(it => ({{ x: it.x + it.width / 2, y: it.y + it.height / 2, button: 'left', clickCount: 1 }}))
                (document.querySelector({}).getBoundingClientRect())",
            json!(selector)
        );
        let mut event = self.evaluate(&middle);
        event["type"] = json!("mousePressed");
        self.call("Input.dispatchMouseEvent", event.clone());
        meanwhile(self);
        event["type"] = json!("mouseReleased");
        self.call("Input.dispatchMouseEvent", event);
    }

    /// The value of a JavaScript expression, awaited if it is a promise; `null` if it throws.
    pub fn evaluate(&mut self, expression: &str) -> Value {
        let parameters = json!({ "expression": expression, "returnByValue": true, "awaitPromise": true });
        self.call("Runtime.evaluate", parameters)["result"]["value"].take()
    }

    /// Waits until the first element that matches `selector` is visible and shows `text`.
    pub fn wait_for(&mut self, selector: &str, text: &str) {
        let element = format!("document.querySelector({})", json!(selector));
        self.wait_until(&format!(
            "{element}.checkVisibility() && {element}.innerText.includes({})",
            json!(text)
        ));
    }

    /// Uncaught exceptions and violations of the Content-Security-Policy so far.
    pub fn errors(&self) -> &[String] {
        &self.errors
    }

    /// Waits until a JavaScript expression is true.
    pub fn wait_until(&mut self, condition: &str) {
        let start = Instant::now();
        while self.evaluate(condition) != true {
            if start.elapsed() > TIMEOUT {
                let shown = self.evaluate("document.body.innerText");
                panic!("never true: {condition}\nthe page shows {shown}\nerrors: {:?}", self.errors);
            }
            std::thread::sleep(POLL);
        }
    }

    fn call(&mut self, method: &str, parameters: Value) -> Value {
        self.commands += 1;
        let mut command = json!({ "id": self.commands, "method": method, "params": parameters });
        if let Some(session) = &self.session {
            command["sessionId"] = session.clone();
        }
        let input = self.child.stdin.as_mut().expect("standard input is piped");
        input.write_all(format!("{command}\0").as_bytes()).expect("Chromium is running");
        loop {
            let mut message = self.messages.recv_timeout(TIMEOUT).expect("Chromium responds");
            if message["id"] == self.commands {
                return message["result"].take();
            }
            if message["method"] == "Runtime.exceptionThrown"
                || message["params"]["entry"]["source"] == "security"
            {
                self.errors.push(message["params"].to_string());
            }
        }
    }
}

impl Drop for Browser {
    /// Chromium exits, with its child processes, when the pipe closes.
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        while self.messages.recv_timeout(TIMEOUT).is_ok() {}
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

const FLAGS: [&str; 11] = [
    "--headless",
    "--remote-debugging-pipe",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
];
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
