//! What an answer says about its request.

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use hyper::header::HeaderMap;
use hyper::{Response, StatusCode};

use crate::api::{Problem, ProblemKind, header as names};
use crate::env::Body;
use crate::outcome::{Failure, Outcome};

pub(crate) struct Answer {
    pub(crate) node: String,
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// The part of the body that has not been read.
    pub(crate) stream: Body,
}

impl Answer {
    pub(crate) fn new(node: String, response: Response<Body>) -> Self {
        let (parts, stream) = response.into_parts();
        Self {
            node,
            status: parts.status,
            headers: parts.headers,
            body: Bytes::new(),
            stream,
        }
    }

    /// Waits for the whole body. `arrived` gets the size of each piece, and the number of bytes
    /// that are known to follow.
    pub(crate) async fn collect(&mut self, arrived: impl Fn(usize, u64)) -> Result<(), Failure> {
        let lost = |source: hyper::Error| Failure::ConnectionLost {
            node: self.node.clone(),
            source: source.into(),
        };
        let mut pieces = Vec::new();
        while let Some(frame) = self.stream.frame().await {
            // Trailers have no data.
            if let Ok(piece) = frame.map_err(lost)?.into_data() {
                arrived(piece.len(), self.stream.size_hint().lower());
                pieces.push(piece);
            }
        }
        self.body = match pieces.as_slice() {
            [whole] => whole.clone(),
            pieces => pieces.concat().into(),
        };
        Ok(())
    }

    /// Whether a node has read its state, and has not found the key or the lease.
    ///
    /// An unknown route has the same status and the same kind of problem. Only the answer to a read
    /// names its consistency level.
    pub(crate) fn is_absent(&self) -> bool {
        self.status == StatusCode::NOT_FOUND && self.headers.contains_key(names::CONSISTENCY_SERVED)
    }

    /// Decides whether the request for `path` has run, if the status is no success.
    pub(crate) fn error<T>(&self, path: &str) -> Outcome<T> {
        let problem = serde_json::from_slice::<Problem>(&self.body).ok();
        let problem = problem.filter(|problem| problem.problem_type.starts_with("urn:quorate:"));
        // Apart from reads, only the routes of one member answer 404 for something that does not
        // exist.
        if self.status == StatusCode::NOT_FOUND
            && (problem.is_none() || !path.starts_with("/v1/members/"))
        {
            let route = path.split('?').next().unwrap_or_default();
            return Outcome::Failed(self.unintelligible(format!("the route {route} is unknown")));
        }
        let Some(problem) = problem.or_else(|| self.denial()).map(Box::new) else {
            // The answer may be from a proxy that has forwarded the request.
            return Outcome::Unknown(self.unintelligible("the body is no error of this service"));
        };
        match problem.kind() {
            Some(ProblemKind::HttpsRequired) => Outcome::Failed(Failure::Address {
                node: self.node.clone(),
                detail: "the node speaks HTTPS. Begin its address with https://",
            }),
            _ if self.status.is_client_error() => Outcome::Refused(problem),
            // The status is 507, but a retry does not help.
            Some(ProblemKind::StorageFull) => Outcome::Refused(problem),
            // A node that stops may have replicated the write before.
            Some(ProblemKind::UnknownOutcome | ProblemKind::Stopped) | None => {
                Outcome::Unknown(Failure::Unavailable(problem))
            }
            Some(_) if problem.status == 503 => Outcome::Failed(Failure::Unavailable(problem)),
            Some(_) => Outcome::Unknown(Failure::Unavailable(problem)),
        }
    }

    /// The problem of a proxy that does not let the client in.
    fn denial(&self) -> Option<Problem> {
        let status = self.status.as_u16();
        matches!(status, 401 | 403).then(|| Problem {
            problem_type: "about:blank".to_owned(),
            title: "Access denied".to_owned(),
            status,
            detail: format!("{} denies access with status {status}", self.node),
            ..Problem::default()
        })
    }

    pub(crate) fn unintelligible(&self, detail: impl ToString) -> Failure {
        Failure::Unintelligible {
            node: self.node.clone(),
            status: self.status.as_u16(),
            detail: detail.to_string(),
        }
    }
}
