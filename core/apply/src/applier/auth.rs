//! Users, roles and permissions: the requests that change them, and logins.

use super::Applier;
use crate::answer::{Answer, Refusal, put_bytes};
use crate::auth;
use crate::auth::{Auth, Identity};
use crate::auth_event::AuthEvent;
use crate::auth_request::{changes, sets_empty_password};
use crate::effect::{Effect, TokensOf};
use crate::receipt::Action;
use crate::rules::Rule;
use crate::steps::STEP_KEYS;
use proto::etcdserverpb::{InternalAuthenticateRequest, InternalRaftRequest};
use std::borrow::Cow;
use std::sync::Arc;
use types::LogIndex;

impl Applier {
    /// Applies a login or a change to the auth store. Returns `None` for any other request.
    pub(super) fn auth_request(
        &mut self,
        index: LogIndex,
        identity: &Identity,
        request: &InternalRaftRequest,
    ) -> Option<Result<Answer, Refusal>> {
        if let Some(login) = &request.authenticate {
            return Some(self.log_in(index, login));
        }
        changes(request).then(|| {
            if self.alarm_gate().checks_auth {
                self.auth.permit_administration(identity)?;
            }
            // It may touch every user, or hash a password.
            self.effort += STEP_KEYS;
            let event = AuthEvent::of(request, &self.auth);
            self.change_auth(index, request)?;
            self.note_action(|| {
                event.clone().filter(|it| *it != AuthEvent::AlreadyEnabled).map(Action::Auth)
            });
            self.auth_event = event.map(Box::new);
            Ok(self.answer(Vec::new()))
        })
    }

    /// Takes the latest change of the auth store. To see all, call it after each entry.
    #[inline]
    pub fn take_auth_event(&mut self) -> Option<Box<AuthEvent>> {
        self.auth_event.take()
    }

    /// Issues a simple token. The member that received the request has checked the password.
    fn log_in(&mut self, index: LogIndex, login: &InternalAuthenticateRequest) -> Result<Answer, Refusal> {
        self.auth.stored_password(&login.name).map_err(|refusal| match refusal {
            auth::Refusal::HasNoPassword => auth::Refusal::Failed,
            other => other,
        })?;
        // Go members accept the token only with the same index suffix: that of this entry in 3.4, and of the previous entry in later
        // releases.
        let number = if self.follows(Rule::TOKEN_HAS_PREVIOUS_INDEX) { index.0 - 1 } else { index.0 };
        let token = format!("{}.{number}", login.simple_token);
        let mut body = Vec::new();
        put_bytes(2, token.as_bytes(), &mut body);
        self.effects
            .push(Effect::TokenGiven { letters: login.simple_token.clone(), user: login.name.clone() });
        Ok(self.answer(body))
    }

    fn change_auth(&mut self, index: LogIndex, request: &InternalRaftRequest) -> Result<(), auth::Refusal> {
        let takes_any_range = !self.follows(Rule::REJECTS_EMPTY_PERMISSIONS);
        let hashes_empty = !self.follows(Rule::TAKES_HASHED_PASSWORDS) && sets_empty_password(request);
        let auth = Arc::make_mut(&mut self.auth);
        let buffer = &mut self.buffer;
        // For passwords in plain text, which are written only below cluster version 3.5.
        let mut salt = [0; 16];
        salt[..8].copy_from_slice(&index.0.to_be_bytes());
        let mut request = Cow::Borrowed(request);
        if hashes_empty {
            let request = request.to_mut();
            let hash = Auth::hash_of_empty_password(salt);
            if let Some(add) = &mut request.auth_user_add {
                add.hashed_password.clone_from(&hash);
            }
            if let Some(change) = &mut request.auth_user_change_password {
                change.hashed_password = hash;
            }
        }
        if request.auth_enable.is_some() {
            auth.enable(buffer)?;
        } else if request.auth_disable.is_some() {
            auth.disable(buffer);
            self.effects.push(Effect::TokensTaken(TokensOf::Everybody));
        } else if let Some(add) = &request.auth_user_add {
            auth.add_user(add, salt, buffer)?;
        } else if let Some(delete) = &request.auth_user_delete {
            auth.delete_user(&delete.name, buffer)?;
            self.effects.push(Effect::TokensTaken(TokensOf::User(delete.name.clone())));
        } else if let Some(change) = &request.auth_user_change_password {
            auth.change_password(change, salt, buffer)?;
            self.effects.push(Effect::TokensTaken(TokensOf::User(change.name.clone())));
        } else if let Some(grant) = &request.auth_user_grant_role {
            auth.grant_role(&grant.user, &grant.role, buffer)?;
        } else if let Some(revoke) = &request.auth_user_revoke_role {
            auth.revoke_role(&revoke.name, &revoke.role, buffer)?;
        } else if let Some(grant) = request.auth_role_grant_permission.as_ref().filter(|_| takes_any_range) {
            auth.grant_any_permission(grant, buffer)?;
        } else {
            change_roles(auth, &request, buffer)?;
        }
        Ok(())
    }
}

fn change_roles(
    auth: &mut Auth,
    request: &InternalRaftRequest,
    buffer: &mut backend::Buffer,
) -> Result<(), auth::Refusal> {
    if let Some(add) = &request.auth_role_add {
        auth.add_role(&add.name, buffer)?;
    } else if let Some(delete) = &request.auth_role_delete {
        auth.delete_role(&delete.role, buffer)?;
    } else if let Some(grant) = &request.auth_role_grant_permission {
        auth.grant_permission(grant, buffer)?;
    } else if let Some(revoke) = &request.auth_role_revoke_permission {
        auth.revoke_permission(revoke, buffer)?;
    }
    Ok(())
}
