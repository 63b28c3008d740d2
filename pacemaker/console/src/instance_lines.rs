//! The lines of the Logs page: each with its time, which links to the line, and with its instance.

use common::api::logs::LogLine;
use common::error_line::is_error;
use common::id::{InstanceId, InstanceTypeName};
use common::log_lines::LineSplitter;
use maud::{Html, html};

use crate::api_calls::LogPart;
use crate::output::readable;

/// An instance whose log is shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) instance: InstanceId,
    pub(crate) instance_type: InstanceTypeName,
}

impl Source {
    pub(crate) fn label(&self) -> String {
        format!("{}.{}", self.instance_type, self.instance)
    }
}

/// Splits the log of one instance into lines.
#[derive(Debug)]
pub(crate) struct InstanceLines {
    source: Source,
    /// Text that lines must contain, in lower case.
    wanted: String,
    splitter: LineSplitter,
}

impl InstanceLines {
    pub(crate) fn new(source: Source, wanted: &str) -> Self {
        Self { source, wanted: wanted.to_lowercase(), splitter: LineSplitter::default() }
    }

    /// Adds a piece. Returns the wanted lines that are complete, and the offset after them.
    pub(crate) fn push(&mut self, chunk: &LogPart) -> (Vec<LogLine>, u64) {
        let mut lines = self.splitter.push(&chunk.bytes, chunk.next, &chunk.times);
        if chunk.is_end {
            lines.extend(self.splitter.take_partial());
        }

        let lines = lines.into_iter().map(|line| LogLine {
            time: line.time.unwrap_or_default(),
            instance: Some(self.source.instance),
            instance_type: Some(self.source.instance_type.clone()),
            offset: Some(line.offset),
            line: String::from_utf8_lossy(&line.bytes).into_owned(),
            ..LogLine::default()
        });
        let lines =
            lines.filter(|line| self.wanted.is_empty() || readable(&line.line).to_lowercase().contains(&self.wanted));
        (lines.collect(), chunk.next.saturating_sub(self.splitter.partial_len() as u64))
    }
}

/// A line of the page. The script converts its time to the browser's time zone.
pub(crate) fn show(line: &LogLine) -> Html {
    let position = line.instance.zip(line.offset);
    let id = position.map(|(instance, offset)| format!("line-{instance}-{offset}"));
    let link = match &line.request {
        Some(request) => serde_urlencoded::to_string([("request", &request.request_id)]).unwrap_or_default(),
        None => format!("at={}#{}", line.time, id.as_deref().unwrap_or_default()),
    };

    let text = readable(&line.line);
    let has_failed = match &line.request {
        Some(request) => request.status >= 500,
        None => is_error(&text),
    };

    html! {
        div id=[&id] class=[has_failed.then_some("error")] {
            @if line.time.0 > 0 { a .at href={ "?" (link) } data-time=(line.time.0) { (line.time) } }
            span .from { (line.source()) } (text) "\n"
        }
    }
}

#[cfg(test)]
mod tests {
    use common::api::logs::LogTimes;
    use common::time::Timestamp;

    use super::*;

    #[test]
    fn matching_line_is_rendered_as_text_with_a_permalink() {
        let source = Source { instance: InstanceId(7), instance_type: "web".parse().unwrap() };
        let chunk = LogPart {
            bytes: "fine\nan <b>ERROR\nrest".into(),
            next: 21,
            is_end: false,
            times: LogTimes(vec![(0, Timestamp(1500))]),
        };

        let (lines, next) = InstanceLines::new(source, "Error").push(&chunk);

        assert_eq!((lines.len(), next), (1, 17));
        let html = show(&lines[0]).into_string();
        assert!(html.contains("?at=1970-01-01T00:00:01.5Z#line-7-5"), "{html}");
        assert!(html.contains("web.7</span>an &lt;b&gt;ERROR\n"), "{html}");
    }
}
