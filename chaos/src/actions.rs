//! Lets clients inside a simulation act on its machines, which only the code around the simulation can reach.

use std::cell::RefCell;
use std::rc::Rc;

use meridian_trial::TrialError;
use tokio::sync::oneshot;

use crate::world::World;

type WorldAction = Box<dyn FnOnce(&mut World)>;

/// Actions on the world that are executed before its next step. Clones share one list.
#[derive(Clone, Default)]
pub(crate) struct WorldActions(Rc<RefCell<Vec<WorldAction>>>);

impl WorldActions {
    /// Queues an action, waits until it is done, and returns its result.
    pub(crate) async fn act<T: 'static>(&self, act: impl FnOnce(&mut World) -> T + 'static) -> Result<T, TrialError> {
        let (done, result) = oneshot::channel();
        self.0.borrow_mut().push(Box::new(move |world| drop(done.send(act(world)))));
        result.await.map_err(|_| TrialError::Harness("the world has ended".into()))
    }

    /// Executes the queued actions.
    pub(crate) fn execute(&self, world: &mut World) {
        self.0.take().into_iter().for_each(|act| act(world));
    }
}
