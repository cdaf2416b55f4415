//! The Kubernetes manifests of this workspace.

/// The variables with a value in a manifest or a patch. Each is on a line of its own, as
/// `{name: NAME, value: "VALUE"}`. A test with an API server checks that these are all.
pub fn variables_in(manifest: &str) -> impl Iterator<Item = (&str, &str)> {
    manifest.lines().filter_map(|line| {
        let (name, value) = line.split_once("{name: ")?.1.split_once(", value: \"")?;
        Some((name, value.split_once('"')?.0))
    })
}
