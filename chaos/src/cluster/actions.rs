//! Lets clients inside a simulation act on its machines, which only the code around the simulation can reach.

use std::cell::RefCell;
use std::rc::Rc;

use tokio::sync::oneshot;

use super::SimCluster;

type Action = Box<dyn FnOnce(&mut SimCluster)>;

/// Queue of the actions that are executed after the current step. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct ClusterHandle(Rc<RefCell<Vec<Action>>>);

impl ClusterHandle {
    /// Queues an action, waits until it is done, and returns its result.
    pub(crate) async fn act<T: 'static>(&self, action: impl FnOnce(&mut SimCluster) -> T + 'static) -> T {
        let (done, result) = oneshot::channel();
        self.0.borrow_mut().push(Box::new(move |machines| drop(done.send(action(machines)))));
        result.await.expect("clients run only while the simulation executes their actions")
    }

    pub(super) fn execute(&self, machines: &mut SimCluster) {
        self.0.take().into_iter().for_each(|action| action(machines));
    }
}
