//! Serves the web console: the files of `router/ui`, which are part of the binary. They hold no data, so they need no
//! token. Every URL is relative, because a proxy may serve the router under a path prefix.

use std::hash::{DefaultHasher, Hasher};

use axum::http::{HeaderMap, HeaderName, StatusCode, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use meridian_types::{Code, Failure};

use super::answer::failure_response;
use super::openapi::ErrorsV2;
use crate::clip::clip;

macro_rules! embed {
    ($($path:literal),* $(,)?) => {
        &[$(ConsoleAsset { path: $path, content: include_bytes!(concat!("../../ui/", $path)) }),*]
    };
}

/// All files of `router/ui`. A test compares the list with the folder.
const ASSETS: &[ConsoleAsset] = embed![
    "api.js",
    "cardinality.js",
    "cards.js",
    "chart.css",
    "chart.js",
    "chart/cursor.js",
    "chart/legend.js",
    "chart/picking.js",
    "chart/plot.js",
    "chart/scale.js",
    "chart/series.js",
    "chart/shapes.js",
    "chart/styles.js",
    "chart/time_axis.js",
    "chart/tooltip.js",
    "chart/trace.js",
    "chart/value_axis.js",
    "cluster.css",
    "cluster.js",
    "cluster/grid.js",
    "cluster/health.js",
    "cluster/moves.js",
    "cluster/nodes.js",
    "cluster/status.js",
    "connect.js",
    "console.css",
    "databases.js",
    "dialogs.js",
    "dom.js",
    "explore.css",
    "explore.js",
    "explore/caption.js",
    "explore/categories.js",
    "explore/completion.js",
    "explore/csv.js",
    "explore/editor.js",
    "explore/editor_list.js",
    "explore/fetch_result.js",
    "explore/flux.js",
    "explore/guess_language.js",
    "explore/heat_map.js",
    "explore/influxql.js",
    "explore/json.js",
    "explore/languages.js",
    "explore/library.js",
    "explore/link.js",
    "explore/plan.js",
    "explore/promql.js",
    "explore/result.js",
    "explore/result_panel.js",
    "explore/run.js",
    "explore/schema.js",
    "explore/sql.js",
    "explore/syntax.js",
    "explore/table.js",
    "explore/time.js",
    "explore/toolbar.js",
    "explore/tree.js",
    "format.js",
    "forms.js",
    "icon.svg",
    "import.css",
    "import.js",
    "import/options.js",
    "import/report.js",
    "import/upload.js",
    "index.html",
    "jobs.js",
    "main.js",
    "management.js",
    "measurements.js",
    "overview.css",
    "overview.js",
    "poll.js",
    "queries.js",
    "query_log.js",
    "session.js",
    "sizes.js",
    "sorting.js",
    "storage.js",
    "tokens.js",
];

const ASSET_HEADERS: [(HeaderName, &str); 5] = [
    // Browsers revalidate each file, so that they keep no module of the release before an upgrade.
    (header::CACHE_CONTROL, "no-cache"),
    (header::CONTENT_SECURITY_POLICY, "default-src 'self'"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
];
const UNKNOWN_CONTENT_TYPE: &str = "application/octet-stream";

struct ConsoleAsset {
    /// Relative to `router/ui`.
    path: &'static str,
    content: &'static [u8],
}

/// Redirects to the web console.
#[utoipa::path(
    get, path = "/", operation_id = "root", tag = "Console",
    responses((status = 307, description = "The console is at `ui/`.", headers(("Location" = String))), ErrorsV2),
)]
pub(super) async fn root() -> Redirect {
    Redirect::temporary("ui/")
}

/// Adds the slash that the console's relative URLs need.
#[utoipa::path(
    get, path = "/ui", operation_id = "console_folder", tag = "Console",
    responses((status = 307, description = "The console is at `ui/`.", headers(("Location" = String))), ErrorsV2),
)]
pub(super) async fn folder() -> Redirect {
    Redirect::temporary("ui/")
}

/// Returns the page of the web console.
#[utoipa::path(
    get, path = "/ui/", operation_id = "console", tag = "Console",
    responses(
        (status = 200, description = "The page.", body = String, content_type = "text/html"),
        (status = 304, description = "The page has an ETag of `If-None-Match`."),
        ErrorsV2,
    ),
)]
pub(super) async fn index(headers: HeaderMap) -> Response {
    asset_response("index.html", &headers)
}

/// Returns a file of the web console.
#[utoipa::path(
    get, path = "/ui/{*path}", operation_id = "console_asset", tag = "Console",
    params(("path" = String, Path, description = "Path of the file, such as `main.js`.")),
    responses(
        (status = 200, description = "The file.", content(
            (String = "text/html"), (String = "text/css"), (String = "text/javascript"), (String = "image/svg+xml"),
        )),
        (status = 304, description = "The file has an ETag of `If-None-Match`."),
        ErrorsV2,
    ),
)]
pub(super) async fn asset(uri: Uri, headers: HeaderMap) -> Response {
    asset_response(uri.path().strip_prefix("/ui/").unwrap_or_default(), &headers)
}

fn asset_response(path: &str, request: &HeaderMap) -> Response {
    let Some(found) = ASSETS.iter().find(|candidate| candidate.path == path) else {
        let text = format!("the console has no file {:?}: open /ui/, or reload the page", clip(path, 100));
        return failure_response(&Failure::new(Code::NoSuchPath, text));
    };
    let etag = etag_of(found.content);
    if is_cached(request, &etag) {
        return (StatusCode::NOT_MODIFIED, ASSET_HEADERS, [(header::ETAG, etag)]).into_response();
    }
    (ASSET_HEADERS, [(header::ETAG, &*etag), (header::CONTENT_TYPE, content_type(path))], found.content).into_response()
}

/// The hasher has fixed keys, so all routers of a release agree.
fn etag_of(content: &[u8]) -> String {
    let mut hasher = DefaultHasher::new();
    hasher.write(content);
    format!("\"{:016x}\"", hasher.finish())
}

/// True if `If-None-Match` has this ETag. Weak ones count: a proxy that compresses marks them so.
fn is_cached(request: &HeaderMap, etag: &str) -> bool {
    let lists = request.get_all(header::IF_NONE_MATCH).iter().filter_map(|value| value.to_str().ok());
    let mut cached = lists.flat_map(|list| list.split(',')).map(str::trim);
    cached.any(|one| one == "*" || one.strip_prefix("W/").unwrap_or(one) == etag)
}

fn content_type(path: &str) -> &'static str {
    match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => UNKNOWN_CONTENT_TYPE,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::{Path, PathBuf};

    use super::*;

    fn files_in(path: &Path) -> BTreeSet<PathBuf> {
        match path.read_dir() {
            Ok(entries) => entries.flat_map(|entry| files_in(&entry.unwrap().path())).collect(),
            Err(_) => BTreeSet::from([path.to_owned()]),
        }
    }

    #[test]
    fn the_assets_are_the_files_of_the_folder() {
        let ui = Path::new(env!("CARGO_MANIFEST_DIR")).join("ui");
        let listed: BTreeSet<_> = ASSETS.iter().map(|one| ui.join(one.path)).collect();
        let missing = &files_in(&ui) - &listed;
        assert!(missing.is_empty(), "add to ASSETS: {missing:#?}");
        assert_eq!(listed.len(), ASSETS.len(), "a file is listed twice");
    }

    #[test]
    fn the_assets_have_known_types_and_total_at_most_400_kb() {
        for one in ASSETS {
            assert_ne!(content_type(one.path), UNKNOWN_CONTENT_TYPE, "{}", one.path);
        }
        let bytes: usize = ASSETS.iter().map(|one| one.content.len()).sum();
        assert!(bytes <= 400_000, "{bytes} bytes");
    }

    #[test]
    fn a_file_is_sent_unless_the_browser_has_its_content() {
        assert_ne!(etag_of(b"one"), etag_of(b"two"));
        let first = asset_response("index.html", &HeaderMap::new());
        assert_eq!(first.headers()[header::CONTENT_TYPE], "text/html; charset=utf-8");
        let etag = first.headers()[header::ETAG].to_str().unwrap();
        for (cached, status) in [(etag, 304), (&format!("\"old\", W/{etag}"), 304), ("*", 304), ("\"old\"", 200)] {
            let request = HeaderMap::from_iter([(header::IF_NONE_MATCH, cached.parse().unwrap())]);
            let response = asset_response("index.html", &request);
            assert_eq!(response.status(), status, "{cached}");
            assert_eq!(response.headers()[header::ETAG], etag);
            assert_eq!(response.headers()[header::CONTENT_SECURITY_POLICY], "default-src 'self'");
        }
    }

    #[test]
    fn no_other_file_is_served() {
        for path in ["absent.js", "../Cargo.toml", "index.html/"] {
            assert_eq!(asset_response(path, &HeaderMap::new()).status(), StatusCode::NOT_FOUND, "{path}");
        }
    }
}
