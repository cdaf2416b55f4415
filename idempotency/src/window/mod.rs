//! Detects duplicates among numbered messages.

mod observe;
mod ranges;
mod ring;
mod wire;

use core::fmt;

use ring::Ring;

pub use ranges::UnseenRanges;
pub use wire::WindowDecodeError;

/// Detects duplicates among the numbered messages of one peer, in constant memory.
///
/// Networks duplicate, delay and reorder messages. The sender gives each message a new number, and
/// the window remembers which of the latest `64 * WORDS` numbers have arrived. An older number
/// gets [`Observed::TooOld`]: nobody can know whether it is a duplicate.
///
/// ```
/// use quorate_idempotency::{Observed, SequenceWindow};
///
/// let mut window = SequenceWindow::<2>::new(); // the latest 128 numbers, in 24 bytes
/// assert_eq!(window.observe(0), Observed::New { lost: 0 });
/// assert_eq!(window.observe(2), Observed::New { lost: 0 });
/// assert_eq!(window.observe(1), Observed::New { lost: 0 }); // out of order
/// assert_eq!(window.observe(1), Observed::Duplicate);
///
/// // 3 to 72 have not arrived. After 200 they are too old.
/// assert_eq!(window.losing(200).collect::<Vec<_>>(), [3..=72]);
/// assert_eq!(window.observe(200), Observed::New { lost: 70 });
/// assert_eq!(window.observe(72), Observed::TooOld { oldest: 73 });
/// assert_eq!(window.observe(73), Observed::New { lost: 0 });
/// ```
///
/// # Authenticate first
///
/// Whoever can send a number can move the window: a forged `u64::MAX` makes all other numbers too
/// old. So call [`check`](Self::check), then authenticate the message, and only then call
/// [`observe`](Self::observe), as RFC 4303 requires. Keep one window for each sender.
///
/// # Restarts
///
/// Save the window together with the effects of its messages, because a new window accepts every
/// number again. A sender that restarts must continue its numbers, or get a new window under a new
/// incarnation.
///
/// # Guarantees
///
/// * A number is [`Observed::New`] at most once.
/// * [`observe`](Self::observe) takes constant time and never allocates. Numbers go from 0 to
///   `u64::MAX`, with gaps of any size.
/// * No number is lost silently: [`Observed::New`] counts those that never arrived and are now too
///   old, and [`losing`](Self::losing) lists them beforehand.
///
/// # Bytes
///
/// `version u8 = 1, WORDS u32, top u64, WORDS words u64`, little-endian. `top` is the highest
/// number that the window covers, at least `64 * WORDS - 1`. The number `n` has arrived if the bit
/// `n % (64 * WORDS)` is set, counted from the lowest bit of the first word. Equal windows have
/// equal bytes.
///
/// # Sources
///
/// This is the anti-replay window of IPsec (RFC 4303, section 3.4.3, as a ring of words, RFC 6479)
/// and of QUIC's packet numbers (RFC 9000, section 12.3).
#[derive(Clone, Eq, Hash, PartialEq)]
pub struct SequenceWindow<const WORDS: usize = 2> {
    ring: Ring<[u64; WORDS]>,
}

/// Whether a number has arrived before. Returned by [`SequenceWindow::observe`].
///
/// ```
/// use quorate_idempotency::{Observed, SequenceWindow};
///
/// fn deliver(window: &mut SequenceWindow, number: u64) -> bool {
///     match window.observe(number) {
///         Observed::New { lost } => {
///             if lost > 0 {
///                 eprintln!("{lost} messages before {number} never arrived");
///             }
///             true
///         }
///         // A number that is too old may be a duplicate, so it must not be delivered.
///         Observed::Duplicate | Observed::TooOld { .. } => false,
///     }
/// }
/// let mut window = SequenceWindow::new();
/// assert!(deliver(&mut window, 7) && !deliver(&mut window, 7));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[must_use = "the number may be a duplicate"]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Observed {
    /// The number has not arrived before.
    New {
        /// How many numbers never arrived and are too old from now on.
        lost: u64,
    },
    /// The number has arrived before.
    Duplicate,
    /// The number is older than the window remembers. It may have arrived before or not.
    TooOld {
        /// The lowest number that is not too old.
        oldest: u64,
    },
}

impl<const WORDS: usize> Default for SequenceWindow<WORDS> {
    fn default() -> Self {
        Self::new()
    }
}

impl<const WORDS: usize> fmt::Debug for SequenceWindow<WORDS> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SequenceWindow")
            .field("width", &Self::WIDTH)
            .field("oldest", &self.oldest())
            .field("highest", &self.highest())
            .field("missing", &self.missing())
            .finish()
    }
}
