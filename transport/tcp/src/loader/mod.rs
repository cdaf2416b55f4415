//! Keeps certificates current: reads their files again, and keeps the old content while the new
//! content is unusable. Nodes, callers, and both ends of the service's HTTPS share this.

mod advice;
mod files;

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use quorate_clocks::internal::lock;
use rustls::RootCertStore;
use rustls::pki_types::UnixTime;
use rustls::sign::CertifiedKey;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

pub use self::advice::advice;
use self::advice::span;
pub(crate) use self::files::AUTHORITIES;
pub use self::files::{Content, Files, KEY, check_alone, provider};
use self::files::{Source, Validity, first_to_expire};
use crate::TlsError;

const CHECK_EVERY: Duration = Duration::from_secs(1);
const WARN_BEFORE_SECS: u64 = 14 * 86_400;

/// Checks the content for one use, and makes its configuration. Also gets the one in use, if any.
type Build<T> = dyn Fn(&Content, CertifiedKey, Option<T>) -> Result<T, TlsError> + Send + Sync;
/// A [`Build`] for any [`Source`].
type Rebuild<T> = dyn Fn(&Content, Option<T>) -> Result<T, TlsError> + Send + Sync;

/// The certificate authorities (CAs) in one file, for a client without a certificate.
pub type Authorities = Loader<Arc<RootCertStore>>;

/// A configuration of TLS that follows its files.
pub struct Loader<T> {
    files: Source,
    /// It has no state that a panic could break. The public handles are unwind safe.
    build: AssertUnwindSafe<Box<Rebuild<T>>>,
    /// Locked during a whole reload, so that older content never replaces newer content.
    seen: Mutex<Seen>,
    /// Never locked during I/O, so that a disk that hangs delays no handshake of a node.
    in_use: Mutex<InUse<T>>,
}

/// The configuration that was built from the last valid files.
struct InUse<T> {
    built: T,
    health: Health,
}

struct Seen {
    /// The content in use.
    content: Content,
    /// The warnings of the last check. Only a new text is logged.
    warnings: Vec<String>,
}

/// The values for metrics.
#[derive(Clone, Copy, Debug)]
pub struct Health {
    /// The Unix times of the first expiry in this node's own chain, and among the certificate
    /// authorities (CAs).
    pub expiries: [Option<u64>; 2],
    /// Grows with each check while the files are unusable.
    pub failed_reloads: u64,
}

impl Health {
    /// Whether a certificate of this node's own chain has expired.
    pub fn has_expired(self) -> bool {
        let [own, _] = self.expiries;
        own.is_some_and(|at| at < rustls::pki_types::UnixTime::now().as_secs())
    }
}

impl Authorities {
    /// Has no CA until [`reload`](Self::reload) or [`refresh`](Self::refresh) finds a usable file.
    pub fn unread(path: PathBuf) -> Arc<Self> {
        let files = Source::Authorities(path.clone());
        let build = move |content: &Content, _| {
            let mut roots = RootCertStore::empty();
            for authority in &content.authorities {
                let added = roots.add(authority.clone());
                added.map_err(|error| TlsError::file(AUTHORITIES, &path, error))?;
            }
            Ok(Arc::new(roots))
        };
        let empty = Arc::new(RootCertStore::empty());
        Self::with(files, Box::new(build), Content::default(), empty)
    }
}

impl<T: Clone + Send + 'static> Loader<T> {
    /// Reads the files for the first time.
    pub fn new(files: Files, build: Box<Build<T>>) -> Result<Arc<Self>, TlsError> {
        let source = Source::Certificate(files.clone());
        let build = move |content: &Content, old| build(content, files.certified(content)?, old);
        let content = source.read()?;
        let built = build(&content, None)?;
        Ok(Self::with(source, Box::new(build), content, built))
    }

    fn with(files: Source, build: Box<Rebuild<T>>, content: Content, built: T) -> Arc<Self> {
        let health = Health {
            expiries: content.expiries(),
            failed_reloads: 0,
        };
        let warnings = Vec::new();
        Arc::new(Self {
            files,
            build: AssertUnwindSafe(build),
            seen: Mutex::new(Seen { content, warnings }),
            in_use: Mutex::new(InUse { built, health }),
        })
    }

    /// The configuration for a new connection.
    pub fn current(&self) -> T {
        lock(&self.in_use).built.clone()
    }

    /// Describes the certificates in use, whatever the files contain.
    pub fn health(&self) -> Health {
        lock(&self.in_use).health
    }

    /// Reads and checks the files, also if they are unchanged. Blocks.
    pub fn reload(&self) -> Result<(), TlsError> {
        let mut seen = lock(&self.seen);
        self.adopt(&mut seen, self.files.read())
    }

    /// Checks the files until the loader is dropped, and calls `report` after each check.
    pub async fn follow(loader: Weak<Self>, mut report: impl FnMut(Health)) {
        while let Some(loader) = loader.upgrade() {
            let health = loader.refresh().await;
            crate::panics::survive("the report of the certificates", async { report(health) })
                .await;
            sleep(CHECK_EVERY).await;
        }
    }

    /// Reloads the files if they have changed, and logs new warnings.
    pub async fn refresh(self: Arc<Self>) -> Health {
        let loader = Arc::clone(&self);
        let checked = spawn_blocking(move || loader.check()).await;
        if let Err(error) = &checked
            && error.is_panic()
        {
            tracing::error!(%error, "cannot check the certificates, retrying");
        }
        for warning in checked.unwrap_or_default() {
            tracing::warn!("{warning}");
        }
        self.health()
    }

    /// Returns the new warnings.
    ///
    /// Compares the content, because times and inodes miss some ways to replace a file. Refused
    /// content is tried at each check: a certificate can become valid later.
    fn check(&self) -> Vec<String> {
        let mut seen = lock(&self.seen);
        let mut warnings = Vec::new();
        if !self.files.has_stream()
            && let read = self.files.read()
            && read.as_ref() != Ok(&seen.content)
            && let Err(error) = self.adopt(&mut seen, read)
        {
            warnings.push(format!(
                "cannot renew the certificates, so the old ones stay in use: {error}"
            ));
        }
        let paths = self.files.expiring().into_iter();
        for (path, certificates) in paths.zip(seen.content.lists()) {
            if let Some(end) = first_to_expire(certificates).and_then(near_end) {
                let path = path.display();
                warnings.push(format!(
                    "a certificate from {path} {end}; put a new one into that file"
                ));
            }
        }
        let logged = std::mem::replace(&mut seen.warnings, warnings.clone());
        warnings.retain(|warning| !logged.contains(warning));
        warnings
    }

    fn adopt(&self, seen: &mut Seen, read: Result<Content, TlsError>) -> Result<(), TlsError> {
        let adopted = read.and_then(|content| {
            let built = (self.build.0)(&content, Some(self.current()))?;
            // The first read is no renewal.
            if seen.content != Content::default() {
                tracing::info!(file = %self.files.path().display(), "loaded the certificates");
            }
            let mut in_use = lock(&self.in_use);
            in_use.built = built;
            in_use.health.expiries = content.expiries();
            seen.content = content;
            Ok(())
        });
        adopted.inspect_err(|_| lock(&self.in_use).health.failed_reloads += 1)
    }
}

impl<T> fmt::Debug for Loader<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.files.fmt(f)
    }
}

/// Describes an expiry that is near. The text changes more often as the end comes closer, so the
/// warning repeats daily, then hourly, then each minute.
fn near_end(validity: Validity) -> Option<String> {
    // Tools such as cert-manager renew when a third of the lifetime is left.
    let margin = WARN_BEFORE_SECS.min((validity.end - validity.start) / 4);
    let now = UnixTime::now().as_secs();
    match validity.end.checked_sub(now) {
        Some(left) => (left < margin).then(|| format!("expires in {}", span(left))),
        None => Some(format!("expired {} ago", span(now - validity.end))),
    }
}
