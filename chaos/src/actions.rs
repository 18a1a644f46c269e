//! Lets clients inside a simulation act on its machines, which only the code around the simulation can reach.

use std::cell::RefCell;
use std::rc::Rc;

use meridian_trial::TrialError;
use tokio::sync::oneshot;

use crate::world::World;

type WorldAction<W> = Box<dyn FnOnce(&mut W)>;

/// Actions on the world that are executed before its next step. Clones share one list.
pub(crate) struct WorldActions<W = World>(Rc<RefCell<Vec<WorldAction<W>>>>);

impl<W> Default for WorldActions<W> {
    fn default() -> Self {
        Self(Rc::default())
    }
}

impl<W> Clone for WorldActions<W> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<W> WorldActions<W> {
    /// Queues an action, waits until it is done, and returns its result.
    pub(crate) async fn act<T: 'static>(&self, act: impl FnOnce(&mut W) -> T + 'static) -> Result<T, TrialError> {
        let (done, result) = oneshot::channel();
        self.0.borrow_mut().push(Box::new(move |world| drop(done.send(act(world)))));
        result.await.map_err(|_| TrialError::Harness("the world has ended".into()))
    }

    /// Executes the queued actions.
    pub(crate) fn execute(&self, world: &mut W) {
        self.0.take().into_iter().for_each(|act| act(world));
    }
}
