//! Decides who may submit code and change the program, and records that author in a definition.

use serde::Serialize;

use roundel_base::access::{Access, Caller, Scope};
use roundel_base::call::{CallError, Reply};
use roundel_base::program::{Author, Authority, Definition, Kind, Slot};
use roundel_wire::jsonrpc::Code;

use crate::context::CallContext;
use crate::method::encode_result;
use crate::{Failure, Service};

impl Service {
    /// Checks that a caller may submit code: it must be authenticated, and the ring must have a
    /// cluster key.
    ///
    /// # Errors
    /// -32002 with the next step.
    pub(super) fn authorize_code(&self, context: &CallContext) -> Result<(), Failure> {
        let refuse = |reason| Err(Failure::new(Code::Unauthorized, reason));
        if self.keys().access == Access::Open {
            return refuse(
                "an open cluster runs no scripts, since anybody could submit them; give it a \
                 cluster key",
            );
        }
        match context.caller {
            Caller::Stranger { .. } => refuse(
                "only authenticated clients may submit code; use --key FILE or a token, or run \
                 the command with `sudo` on the board itself",
            ),
            caller if self.granted_scope(caller) < Scope::Write => {
                refuse("submitting code requires the scope 'write'; use another token")
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn author(&self, context: &CallContext) -> Result<Author, Failure> {
        let refuse = |reason| Err(Failure::new(Code::Unauthorized, reason));
        let keys = self.keys();
        let key = match (&keys.access, &keys.keyring) {
            (Access::Keyed, Some(keyring)) => keyring.current.kid().0,
            (Access::Provisional | Access::Closed, _) => return Err(Failure::unconfirmed()),
            _ => {
                return refuse(
                    "an open cluster has no scripts, since anybody could define them; give it a \
                     cluster key",
                );
            }
        };
        let by = match context.caller {
            Caller::Owner => Authority::Owner,
            Caller::Member => Authority::Key,
            Caller::Token(_) | Caller::Limited(..) => Authority::Token,
            Caller::Loopback(_) => Authority::Loopback,
            Caller::Relayed(_) | Caller::Site(_) | Caller::Script(_) | Caller::Stranger { .. } => {
                Authority::Relayed
            }
        };
        Ok(Author {
            by,
            key,
            board: self.env().id,
        })
    }

    /// Changes the program, and raises the events for its methods. A dry run does neither.
    pub async fn define(
        &self,
        changes: Vec<(Slot, Option<Definition>)>,
        context: &CallContext,
    ) -> Result<(), Failure> {
        if context.dry.is_some() {
            return Ok(());
        }
        let program = self.env().program.borrow().clone();
        let mut events = Vec::new();
        for (slot, new) in &changes {
            let old = program.get(slot.shelf, &slot.name).map(|(it, _)| it.kind);
            match (old, new.as_ref().map(|it| it.kind)) {
                (Some(Kind::Method), Some(Kind::Method)) => events.push("method_updated"),
                (_, Some(Kind::Method)) => events.push("method_added"),
                (Some(Kind::Method), _) => events.push("method_removed"),
                _ => {}
            }
        }
        let Reply::Done = self.secrets().define(changes).await? else {
            return Err(
                CallError::Internal("the board returned an unexpected result".into()).into(),
            );
        };
        for event in events {
            self.scripts().raise_event(event, None, 0).await;
        }
        Ok(())
    }

    /// Returns the change of the program that stores `members` in a slot.
    pub fn definition_change(
        &self,
        (kind, slot): (Kind, Slot),
        members: &impl Serialize,
        context: &CallContext,
    ) -> Result<(Slot, Option<Definition>), Failure> {
        self.check_confirmed()?;
        let definition = Definition {
            kind,
            author: self.author(context)?,
            text: encode_result(members)?.get().to_owned(),
            duty: None,
        };
        Ok((slot, Some(definition)))
    }
}
