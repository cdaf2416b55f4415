//! Values that the program passes to its state.

use std::any::{Any, type_name};
use std::fmt;
use std::sync::Arc;

use quorate_raft_node::StoreError;

/// Values of your program for its state, by their types: a configuration, a cache, a registry of
/// metrics or a runtime. Put them into [`Settings::handles`](crate::Settings::handles). They reach
/// [`App::attach`](crate::App::attach) and [`Stored::open_with`](crate::Stored::open_with).
///
/// Each member has its own, so **no result of a command may depend on them**. A command is applied
/// again after a restart, and a snapshot skips commands. So keep all replicated data in the state.
///
/// ```
/// use std::sync::Arc;
/// use std::sync::atomic::{AtomicU64, Ordering};
///
/// use quorate_raft::{App, Handles, Member, StoreError};
///
/// #[derive(Default, serde::Deserialize, serde::Serialize)]
/// struct Counter {
///     value: u64,
///     #[serde(skip)]
///     gauge: Arc<AtomicU64>,
/// }
///
/// impl App for Counter {
///     type Command = u64;
///     type Response = ();
///
///     fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
///         self.gauge = Arc::clone(handles.get()?);
///         Ok(())
///     }
///
///     fn apply(&mut self, more: u64) -> Result<(), StoreError> {
///         self.value += more;
///         self.gauge.store(self.value, Ordering::Relaxed);
///         Ok(())
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// let gauge = Arc::new(AtomicU64::new(0));
/// let handles = Handles::default().with(Arc::clone(&gauge));
/// let member = Member::for_test_with(Counter::default(), handles).await;
/// member.write(5).await.unwrap();
/// assert_eq!(gauge.load(Ordering::Relaxed), 5);
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Handles(Vec<Arc<dyn Any + Send + Sync>>);

impl Handles {
    /// Adds a value, in place of an earlier one of its type.
    #[must_use]
    pub fn with<T: Send + Sync + 'static>(mut self, value: T) -> Self {
        self.0.retain(|earlier| !earlier.is::<T>());
        self.0.push(Arc::new(value));
        self
    }

    /// The value of this type. The error names the type.
    pub fn get<T: 'static>(&self) -> Result<&T, StoreError> {
        let found = self.0.iter().find_map(|value| value.downcast_ref());
        let name = type_name::<T>();
        found.ok_or_else(|| {
            format!("the handles have no `{name}`. Add one with `Handles::with`").into()
        })
    }
}

impl fmt::Debug for Handles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handles").finish_non_exhaustive()
    }
}
