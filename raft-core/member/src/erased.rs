//! Results without their types. tokio's tasks and channels are compiled again for each type that
//! passes through them, so rare calls all pass this one.

use std::any::Any;

pub(crate) struct Erased(Box<dyn Any + Send>);

impl Erased {
    pub(crate) fn new(value: impl Any + Send) -> Self {
        Self(Box::new(value))
    }

    pub(crate) fn open<T: Any>(self) -> T {
        *self.0.downcast().expect("a caller gets its own result")
    }
}
