//! Judges an answer: did the request take effect, and can a retry succeed?

use http::{HeaderMap, StatusCode, response};
use quorate_idempotency::Class;

use crate::grpc;

/// The class of an answer.
///
/// A handler that knows better puts a [`Class`] into the extensions of its response.
pub(crate) fn class_of(
    answer: &response::Parts,
    trailers: Option<&HeaderMap>,
    had_data: bool,
) -> Class {
    if let Some(class) = answer.extensions.get::<Class>() {
        return *class;
    }
    grpc::code_of(&answer.headers, trailers).map_or_else(
        || class_of_http(answer.status),
        |code| class_of_grpc(code, had_data),
    )
}

/// Whether the client can correct its headers, its connection or the address, and send the same
/// request again. The fingerprint covers no headers, so the corrected request would get the first
/// answer as a replay.
fn asks_for_correction(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::TEMPORARY_REDIRECT
            | StatusCode::PERMANENT_REDIRECT
            | StatusCode::NOT_ACCEPTABLE
            | StatusCode::PROXY_AUTHENTICATION_REQUIRED
            | StatusCode::LENGTH_REQUIRED
            | StatusCode::PRECONDITION_FAILED
            | StatusCode::UNSUPPORTED_MEDIA_TYPE
            | StatusCode::RANGE_NOT_SATISFIABLE
            | StatusCode::EXPECTATION_FAILED
            | StatusCode::MISDIRECTED_REQUEST
            | StatusCode::UPGRADE_REQUIRED
            | StatusCode::PRECONDITION_REQUIRED
            | StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE
    )
}

pub(crate) fn class_of_http(status: StatusCode) -> Class {
    match status {
        // The handler refused before it had any effect, and a retry may succeed.
        StatusCode::UNAUTHORIZED
        | StatusCode::FORBIDDEN
        | StatusCode::CONFLICT
        | StatusCode::LOCKED
        | StatusCode::TOO_EARLY
        | StatusCode::TOO_MANY_REQUESTS => Class::Transient,
        _ if asks_for_correction(status) => Class::Transient,
        // During a deploy, another server may have the method.
        StatusCode::METHOD_NOT_ALLOWED => Class::Transient,
        // Layers that limit the time of a handler answer this when they cancel it, which may be in
        // the middle of its work.
        StatusCode::REQUEST_TIMEOUT => Class::Indeterminate,
        _ if status.is_client_error() => Class::Rejection,
        _ if status.is_server_error() => Class::Indeterminate,
        _ => Class::Success,
    }
}

/// The codes are listed in <https://grpc.io/docs/guides/status-codes/>.
pub(crate) fn class_of_grpc(code: &[u8], had_data: bool) -> Class {
    match code {
        b"0" => Class::Success,
        // A method that has sent a message has begun its work.
        _ if had_data => Class::Indeterminate,
        // PERMISSION_DENIED, RESOURCE_EXHAUSTED, ABORTED, UNAUTHENTICATED
        b"7" | b"8" | b"10" | b"16" => Class::Transient,
        // During a deploy, another server may have the method.
        grpc::UNIMPLEMENTED => Class::Transient,
        // INVALID_ARGUMENT, NOT_FOUND, ALREADY_EXISTS, FAILED_PRECONDITION, OUT_OF_RANGE
        b"3" | b"5" | b"6" | b"9" | b"11" => Class::Rejection,
        _ => Class::Indeterminate,
    }
}

#[cfg(test)]
mod tests {
    use http::Response;

    use super::*;

    fn of(response: Response<()>) -> Class {
        class_of(&response.into_parts().0, None, false)
    }

    #[test]
    fn http_answers_are_judged_by_their_status() {
        for (status, class) in [
            (200, Class::Success),
            (201, Class::Success),
            (303, Class::Success),
            (400, Class::Rejection),
            (401, Class::Transient),
            (403, Class::Transient),
            (404, Class::Rejection),
            (405, Class::Transient),
            (408, Class::Indeterminate),
            (422, Class::Rejection),
            (429, Class::Transient),
            (500, Class::Indeterminate),
            (503, Class::Indeterminate),
            (504, Class::Indeterminate),
        ] {
            let response = Response::builder().status(status).body(()).unwrap();
            assert_eq!(of(response), class, "{status}");
        }
    }

    #[test]
    fn a_handler_can_say_what_happened() {
        let response = Response::builder().status(503).extension(Class::Transient);
        assert_eq!(of(response.body(()).unwrap()), Class::Transient);
    }

    #[test]
    fn grpc_answers_are_judged_by_their_code() {
        let headers_only = Response::builder().header("grpc-status", "3");
        assert_eq!(of(headers_only.body(()).unwrap()), Class::Rejection);
        for (code, class) in [
            ("0", Class::Success),
            ("7", Class::Transient),
            ("13", Class::Indeterminate),
        ] {
            let trailers =
                HeaderMap::from_iter([("grpc-status".parse().unwrap(), code.parse().unwrap())]);
            let parts = Response::new(()).into_parts().0;
            assert_eq!(class_of(&parts, Some(&trailers), false), class, "{code}");
        }
    }
}
