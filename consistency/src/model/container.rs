//! What a queue, a stack and a priority queue have in common.

/// Implements [`Model`](super::Model) for a container that hands out one value at a time.
///
/// Its state has `next`, the value that comes out next, `with` another value, `without_next`, `len`
/// and `change_bytes`, the memory that a changed state adds.
macro_rules! container {
    (
        $model:ident, $state:ident: $($bound:ident)+,
        $input:ident { $put:ident, $take:ident, $look:ident },
        $output:ident { $done:ident },
        $quick:path
    ) => {
        impl<V: Clone $(+ $bound)+> Model for $model<V> {
            type Key = ();
            type State = $state<V>;
            type Input = $input<V>;
            type Output = $output<V>;

            fn key(&self, _: &$input<V>) {}

            fn initial(&self) -> $state<V> {
                $state::new()
            }

            fn step(
                &self,
                state: &$state<V>,
                input: &$input<V>,
                output: Option<&$output<V>>,
            ) -> Option<$state<V>> {
                let is_next = |told: &Option<V>| told.as_ref() == state.next();
                Some(match (input, output) {
                    ($input::$put(value), None | Some($output::$done)) => state.with(value),
                    ($input::$take, None) => state.without_next(),
                    ($input::$take, Some($output::Value(told))) if is_next(told) => {
                        state.without_next()
                    }
                    ($input::$look, Some($output::Value(told))) if is_next(told) => state.clone(),
                    ($input::Len, Some($output::Len(told))) if *told == state.len() => {
                        state.clone()
                    }
                    ($input::$look | $input::Len, None) => state.clone(),
                    _ => return None,
                })
            }

            fn is_read(&self, input: &$input<V>) -> bool {
                matches!(input, $input::$look | $input::Len)
            }

            fn is_observation(&self, input: &$input<V>, output: &$output<V>) -> bool {
                let found_nothing = *output == $output::Value(None);
                self.is_read(input) || (*input == $input::$take && found_nothing)
            }

            /// Without some of the values, the others come out in the same order.
            fn footprint(
                &self,
                input: &$input<V>,
                output: Option<&$output<V>>,
            ) -> Option<Vec<u64>> {
                match (input, output) {
                    ($input::$put(value), _) => Some(alloc::vec![hash_of(value)]),
                    (_, Some($output::Value(value))) => Some(value.iter().map(hash_of).collect()),
                    // A length depends on all values, and so may an unknown answer.
                    _ => None,
                }
            }

            fn quick(&self, operations: &[Numbered<'_, $input<V>, $output<V>>]) -> Quick {
                let operations = super::asked(operations);
                let is_read = |(input, output): (_, Option<_>)| self.is_read(input) && output.is_some();
                if operations.iter().any(|it| is_read(it.action)) {
                    return Quick::Unsuited;
                }
                self.deduce(&operations)
            }

            fn takes_one(&self, input: &$input<V>) -> bool {
                *input == $input::$take
            }

            fn quick_beyond_deduce() -> Option<super::Algorithm<Self>> {
                None
            }

            fn deduce(&self, operations: &[super::Asked<'_, $input<V>, $output<V>>]) -> Quick {
                decide(operations, $quick, |input, output| match (input, output) {
                    ($input::$put(value), None | Some($output::$done)) => {
                        Ok(Some(ContainerAction::Put(value)))
                    }
                    ($input::$take, None) => Ok(Some(ContainerAction::Take(None))),
                    ($input::$take, Some($output::Value(value))) => {
                        Ok(Some(ContainerAction::Take(value.as_ref())))
                    }
                    ($input::$look | $input::Len, _) => Ok(None),
                    _ => Err(Unsuited),
                })
            }

            fn owned_bytes(&self, state: &$state<V>) -> usize {
                state.change_bytes()
            }

            fn answer(&self, state: &$state<V>, input: &$input<V>) -> Option<$output<V>> {
                Some(match input {
                    $input::$put(_) => $output::$done,
                    $input::$take | $input::$look => $output::Value(state.next().cloned()),
                    $input::Len => $output::Len(state.len()),
                })
            }
        }
    };
}

/// Implements what [`container`] needs for a state that is a [`Window`](super::shared::Window).
macro_rules! window {
    ($state:ident { $next:ident, $without_next:ident }) => {
        impl<V: Clone + Eq + Hash> $state<V> {
            const fn new() -> Self {
                Self(Window::new())
            }

            fn next(&self) -> Option<&V> {
                self.0.$next()
            }

            fn with(&self, value: &V) -> Self {
                Self(self.0.with_back(value.clone()))
            }

            fn without_next(&self) -> Self {
                Self(self.0.$without_next())
            }

            const fn len(&self) -> u64 {
                self.0.len() as u64
            }

            const fn change_bytes(&self) -> usize {
                Window::<V>::VALUE_BYTES
            }
        }
    };
}

pub(super) use {container, window};
