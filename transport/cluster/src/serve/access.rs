//! Who may use a route: the tokens for data and for administration.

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
    /// Either token, if the node has a data token.
    Data,
    /// The admin token, or the data token if the node has only that one.
    Admin,
}

#[derive(Debug)]
pub(super) struct Tokens {
    data: Option<TokenFile>,
    admin: Option<TokenFile>,
}

#[derive(Debug)]
pub(super) struct TokenFile {
    pub(super) option: &'static str,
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
        Ok(Self {
            data: open("--data-token-file", &options.data_token_file)?,
            admin: open("--admin-token-file", &options.admin_token_file)?,
        })
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &TokenFile> {
        self.data.iter().chain(&self.admin)
    }

    /// The token that a route asks for. `None` if everybody may use the route.
    pub(super) fn required(&self, needs: Needs) -> Option<&TokenFile> {
        match needs {
            Needs::Nothing => None,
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
        let is_shown = |file: &TokenFile| lock(&file.tokens).iter().any(|token| token.is_in(shown));
        if is_shown(required) || self.admin.as_ref().is_some_and(is_shown) {
            return Ok(());
        }
        if self.data.as_ref().is_some_and(is_shown) {
            return Err(Failure::new(
                ProblemKind::Forbidden,
                "the data token does not allow administration. Send the token in the node's \
                 --admin-token-file",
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

    /// After an error, the old tokens stay.
    pub(super) fn reload(&self) -> Result<(), ServeError> {
        let tokens = read(self.option, &self.path)?;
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
