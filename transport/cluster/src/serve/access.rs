//! Who may use a route: the tokens for metrics, for data and for administration.

use std::path::{Path, PathBuf};

use axum::http::{HeaderMap, HeaderValue, header};

use super::{Failure, ServeError, ServeOptions};
use crate::api::ProblemKind;
use crate::client::seam::{Token, read_lines};
use crate::sync::{Lock, lock};

/// What a route asks of its clients.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Needs {
    Nothing,
    /// Any token, if the node has a data token.
    Metrics,
    /// The data or the admin token, if the node has a data token.
    Data,
    /// The admin token, or the data token if the node has only that one.
    Admin,
}

#[derive(Debug)]
pub(super) struct Tokens {
    data: Option<TokenFile>,
    admin: Option<TokenFile>,
    /// Only beside `data`.
    metrics: Option<TokenFile>,
}

#[derive(Debug)]
pub(super) struct TokenFile {
    option: &'static str,
    path: PathBuf,
    /// Never empty.
    tokens: Lock<Vec<Token>>,
}

impl Tokens {
    pub(super) fn read(options: &ServeOptions) -> Result<Self, ServeError> {
        let open = |option, path: &Option<PathBuf>| {
            let file = path.as_deref().map(|path| TokenFile::open(option, path));
            file.transpose()
        };
        let tokens = Self {
            data: open("--data-token-file", &options.data_token_file)?,
            admin: open("--admin-token-file", &options.admin_token_file)?,
            metrics: open("--metrics-token-file", &options.metrics_token_file)?,
        };
        if let Some(file) = &tokens.metrics {
            tokens.check_only_for_metrics(file, &lock(&file.tokens))?;
        }
        Ok(tokens)
    }

    /// Returns the option and the result of each file. After an error, its old tokens stay.
    pub(super) fn reload(&self) -> Vec<(&'static str, Result<(), ServeError>)> {
        // The metrics tokens come last. A clash with them must not keep a revoked token valid.
        let reload = |file: &TokenFile| (file.option, file.reload(|_| Ok(())));
        let mut results = Vec::from_iter(self.for_data().map(reload));
        if let Some(file) = &self.metrics {
            let reloaded = file.reload(|tokens| self.check_only_for_metrics(file, tokens));
            results.push((file.option, reloaded));
        }
        results
    }

    /// The files whose tokens permit data.
    fn for_data(&self) -> impl Iterator<Item = &TokenFile> {
        self.data.iter().chain(&self.admin)
    }

    fn check_only_for_metrics(&self, file: &TokenFile, tokens: &[Token]) -> Result<(), ServeError> {
        let has_one = |other: &&TokenFile| tokens.iter().any(|token| other.has(token.header()));
        let Some(TokenFile { option, .. }) = self.for_data().find(has_one) else {
            return Ok(());
        };
        let why = format!(
            "one of its tokens is also in {option}, so it permits more than metrics. Give each \
             file its own tokens"
        );
        Err(ServeError::file(file.option, &file.path, why))
    }

    /// The token that a route asks for. `None` if everybody may use the route.
    pub(super) fn required(&self, needs: Needs) -> Option<&TokenFile> {
        match needs {
            Needs::Nothing => None,
            Needs::Metrics => self.metrics.as_ref().or(self.data.as_ref()),
            Needs::Data => self.data.as_ref(),
            Needs::Admin => self.admin.as_ref().or(self.data.as_ref()),
        }
    }

    pub(super) fn check(&self, needs: Needs, headers: &HeaderMap) -> Result<(), Failure> {
        let Some(required) = self.required(needs) else {
            return Ok(());
        };
        let option = required.option;
        let Some(shown) = headers.get(header::AUTHORIZATION) else {
            return Err(unauthorized(format!(
                "this request needs the token in the node's {option}. Send it in the header \
                 Authorization: Bearer TOKEN"
            )));
        };
        let is_shown = |file: &TokenFile| file.has(shown);
        if is_shown(required) || self.admin.as_ref().is_some_and(is_shown) {
            return Ok(());
        }
        if self.data.as_ref().is_some_and(is_shown) {
            if needs == Needs::Metrics {
                return Ok(());
            }
            return Err(Failure::new(
                ProblemKind::Forbidden,
                "the data token does not allow administration. Send the token in the node's \
                 --admin-token-file",
            ));
        }
        if self.metrics.as_ref().is_some_and(is_shown) {
            return Err(Failure::new(
                ProblemKind::Forbidden,
                format!(
                    "the metrics token allows only /metrics. Send the token in the node's {option}"
                ),
            ));
        }
        Err(unauthorized(format!(
            "the token is wrong. Send the token in the node's {option}"
        )))
    }
}

fn unauthorized(detail: String) -> Failure {
    let challenge = HeaderValue::from_static("Bearer realm=\"quorate\"");
    Failure::new(ProblemKind::Unauthorized, detail).with(header::WWW_AUTHENTICATE, challenge)
}

impl TokenFile {
    fn open(option: &'static str, path: &Path) -> Result<Self, ServeError> {
        Ok(Self {
            option,
            path: path.to_owned(),
            tokens: Lock::new(read(option, path)?),
        })
    }

    /// The token that this node sends to others.
    pub(super) fn token(&self) -> Token {
        lock(&self.tokens)[0].clone()
    }

    fn has(&self, authorization: &HeaderValue) -> bool {
        let tokens = lock(&self.tokens);
        tokens.iter().any(|token| token.is_in(authorization))
    }

    fn reload(&self, check: impl Fn(&[Token]) -> Result<(), ServeError>) -> Result<(), ServeError> {
        let tokens = read(self.option, &self.path)?;
        check(&tokens)?;
        *lock(&self.tokens) = tokens;
        Ok(())
    }
}

fn read(option: &str, path: &Path) -> Result<Vec<Token>, ServeError> {
    let lines = read_lines(path).map_err(|error| ServeError::file(option, path, error))?;
    for line in lines.wrapped {
        tracing::warn!(
            "ignoring line {line} of {option}: it looks like the end of a wrapped token. Write \
             each token on one line. If this is a token of its own, put an empty line before it"
        );
    }
    Ok(lines.tokens)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_shows_no_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "s3cret").unwrap();
        let mut options = ServeOptions::new(1, "x");
        options.data_token_file = Some(file.path().to_owned());
        let tokens = Tokens::read(&options).unwrap();
        assert!(!format!("{tokens:?}").contains("s3cret"));
    }
}
