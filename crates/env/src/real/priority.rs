//! CPU priority of threads.
#![expect(unsafe_code, reason = "to choose it is a C function")]

use crate::Class;

/// Sets the priority of the calling thread: with a lower one, it yields where other threads want the same processor.
pub(super) fn set_for(class: Class) {
    if !super::system::HAS_THREAD_PRIORITIES {
        return;
    }
    // SAFETY: the call touches no memory. On Linux it affects the calling thread alone, and lowering a priority is
    // always allowed.
    let _new = unsafe { libc::nice(added_niceness(class)) };
}

/// Five steps divide the weight of a thread by three. Long queries yield most, because writes never depend on them.
fn added_niceness(class: Class) -> i32 {
    match class {
        Class::LongScan => 10,
        _ if class.gives_way() => 5,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use crate::{Class, real, run};

    fn niceness() -> i32 {
        // SAFETY: as above, and this call changes nothing.
        unsafe { libc::nice(0) }
    }

    #[test]
    fn only_threads_that_give_way_have_a_lower_priority() {
        let env = real::env().expect("threads start");
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        for class in Class::ALL {
            let seen = runtime.block_on(run(&*env.work, class, niceness));
            let is_lowered = class.gives_way() && real::system::HAS_THREAD_PRIORITIES;
            let lower = if is_lowered { super::added_niceness(class) } else { 0 };
            assert_eq!(seen, (niceness() + lower).min(19), "{class:?}");
        }
    }
}
