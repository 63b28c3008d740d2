//! Builds the tree from the parser's events, within the limits.
//!
//! After a fault that leaves the tree intact, such as a repeated key or an unknown tag, building continues. Any other
//! fault, such as invalid YAML or an exceeded limit, ends it.

mod tag;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;
use std::rc::Rc;

use granit_parser::{ErrorKind, Event, Marker, Parser, ScanError, Tag};

use self::tag::CoreTag;
use super::excerpt::excerpt;
use super::fault::Faults;
use super::limits::{DEPTH_MAX, EXPANDED_MAX_BYTES, NODES_MAX};
use super::mistake;
use super::path::Path;
use super::tree::cost::Cost;
use super::tree::{Content, Entry, MergeTag, Node, Position, Scalar};

/// Reads `text` as one YAML document. Returns `None` if a fault ended the work, or if the document is empty.
pub(super) fn build(text: &str, faults: &mut Faults) -> Option<Rc<Node>> {
    build_larger(text, 1, faults)
}

/// Like [`build`], for a document that may be `factor` times as large as a manifest.
pub(super) fn build_larger(text: &str, factor: usize, faults: &mut Faults) -> Option<Rc<Node>> {
    read(text, Builder::new(faults, factor))
}

/// Like [`build`], for the file of another program, which may have the tags of compose files.
pub(super) fn build_foreign(text: &str, faults: &mut Faults) -> Option<Rc<Node>> {
    let builder = Builder { allows_merge_tags: true, ..Builder::new(faults, 1) };
    read(text, builder)
}

fn read(text: &str, mut builder: Builder<'_>) -> Option<Rc<Node>> {
    let options = granit_parser::options! {
        emit_comments: false,
        // One more than our limit, so that ours is reached first and named in the message.
        flow_nesting_limit: DEPTH_MAX.saturating_add(1),
        block_nesting_limit: DEPTH_MAX.saturating_add(1),
    };

    for event in Parser::new_from_str_with_options(text, options) {
        let outcome = match event {
            Ok((event, span)) => builder.handle_event(event, position_of(&span.start)),
            Err(error) => Err(syntax_error(&error, text)),
        };
        if let Err(fault) = outcome {
            builder.faults.push(fault.position, &Path::root(), fault.message);
            return None;
        }
    }

    for UnusedAnchor { position, path } in std::mem::take(&mut builder.unused_anchors).into_values() {
        let message =
            "`&` defines an anchor that nothing refers to; text that begins with `&` must be in quotation marks";
        builder.faults.notice(position, &path, message);
    }

    builder.root
}

/// A fault that ends the work.
struct FatalFault {
    position: Position,
    message: String,
}

fn syntax_error(error: &ScanError, text: &str) -> FatalFault {
    let kind = error.kind();
    let is_tab = matches!(
        kind,
        ErrorKind::TabNotAllowed
            | ErrorKind::TabInBlockIndentation
            | ErrorKind::TabAtBlockScalarStart
            | ErrorKind::TabInIndentation
            | ErrorKind::TabInPlainScalar
    );

    if is_tab && let Some(position) = indenting_tab(text, error.marker().line()) {
        return FatalFault {
            position,
            message: "this is not YAML: a tab indents this line; indent with spaces".to_owned(),
        };
    }
    if matches!(kind, ErrorKind::RecursionLimitExceeded) {
        return FatalFault { position: position_of(error.marker()), message: too_deep() };
    }

    let mistake = mistake::find(text, position_of(error.marker()), kind);
    FatalFault { position: mistake.position, message: format!("this is not YAML: {}", mistake.message) }
}

/// The first tab that indents a line, starting at `line`: the parser sometimes reports the tab only on the next line.
fn indenting_tab(text: &str, line: usize) -> Option<Position> {
    (1..).zip(text.lines()).skip(line.saturating_sub(1)).filter(|(_, text)| !text.trim().is_empty()).find_map(
        |(number, text)| {
            let indentation = text.chars().take_while(|character| " \t".contains(*character));
            let (column, _) = (1..).zip(indentation).find(|(_, character)| *character == '\t')?;
            Some(Position { line: number, column })
        },
    )
}

fn too_deep() -> String {
    format!("mappings and lists are nested more than {DEPTH_MAX} levels deep")
}

fn position_of(marker: &Marker) -> Position {
    let to_u32 = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    Position { line: to_u32(marker.line().max(1)), column: to_u32(marker.col().saturating_add(1)) }
}

/// A mapping or list whose end has not been reached.
struct Frame {
    position: Position,
    anchor: usize,
    merge_tag: Option<MergeTag>,
    cost: Cost,
    collection: OpenCollection,
}

enum OpenCollection {
    List(Vec<Rc<Node>>),
    Map { entries: Vec<Entry>, lines: BTreeMap<String, u32>, key: Option<Key>, merges: Vec<Rc<Node>> },
}

/// A key whose value has not been reached.
enum Key {
    Named(String, Position),
    /// `<<`: the entries of the value are added unless the mapping has its own.
    Merge,
    /// A key with a fault. Its value is dropped.
    Faulty,
}

/// A scalar with an anchor that no alias has referenced so far.
struct UnusedAnchor {
    position: Position,
    path: Path,
}

struct Builder<'faults> {
    faults: &'faults mut Faults,
    anchors: BTreeMap<usize, Rc<Node>>,
    unused_anchors: BTreeMap<usize, UnusedAnchor>,
    open: Vec<Frame>,
    root: Option<Rc<Node>>,
    document_count: usize,
    spent: Cost,
    nodes_max: usize,
    bytes_max: usize,
    allows_merge_tags: bool,
}

impl<'faults> Builder<'faults> {
    fn new(faults: &'faults mut Faults, factor: usize) -> Self {
        Self {
            nodes_max: NODES_MAX.saturating_mul(factor),
            bytes_max: EXPANDED_MAX_BYTES.saturating_mul(factor),
            faults,
            anchors: BTreeMap::new(),
            unused_anchors: BTreeMap::new(),
            open: Vec::new(),
            root: None,
            document_count: 0,
            allows_merge_tags: false,
            spent: Cost::default(),
        }
    }

    fn handle_event(&mut self, event: Event<'_>, position: Position) -> Result<(), FatalFault> {
        match event {
            Event::DocumentStart { .. } => self.start_document(position),
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                let (tag, merge_tag) = self.read_tags(tag.as_deref(), position);
                if anchor != 0 {
                    self.unused_anchors.insert(anchor, UnusedAnchor { position, path: self.path() });
                }

                let scalar = Scalar { text: text.into_owned(), plain: tag.is_plain(style) };
                let cost = Cost { nodes: 1, bytes: scalar.text.len(), height: 0 };
                self.add_cost(cost, position)?;
                let content = Content::Scalar(scalar);
                self.insert_new(Node { position, merge_tag, content, cost }, anchor);
                Ok(())
            }
            Event::SequenceStart { anchor_id: anchor, tag, .. } => {
                let (_, merge_tag) = self.read_tags(tag.as_deref(), position);
                self.push(position, anchor, merge_tag, OpenCollection::List(Vec::new()))
            }
            Event::MappingStart { anchor_id: anchor, tag, .. } => {
                let (_, merge_tag) = self.read_tags(tag.as_deref(), position);
                let collection =
                    OpenCollection::Map { entries: Vec::new(), lines: BTreeMap::new(), key: None, merges: Vec::new() };
                self.push(position, anchor, merge_tag, collection)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.pop(),
            Event::Alias { anchor_id: anchor, .. } => self.resolve_alias(anchor, position),
            // The wildcard is for events that later releases of the parser may add.
            Event::StreamStart { .. }
            | Event::StreamEnd { .. }
            | Event::DocumentEnd { .. }
            | Event::Anchor { .. }
            | Event::UnresolvedAlias { .. }
            | Event::Comment { .. }
            | _ => Ok(()),
        }
    }

    /// Where to put the next value.
    fn path(&self) -> Path {
        self.open.iter().fold(Path::root(), |path, frame| match &frame.collection {
            OpenCollection::List(items) => path.index(items.len()),
            OpenCollection::Map { key: Some(Key::Named(key, _)), .. } => path.key(key),
            OpenCollection::Map { .. } => path,
        })
    }

    /// Reads a tag, and reports an unknown one.
    fn read_tags(&mut self, tag: Option<&Tag>, position: Position) -> (CoreTag, Option<MergeTag>) {
        let merge_tag = tag.and_then(MergeTag::read);
        if merge_tag.is_some() && self.allows_merge_tags {
            return (CoreTag::None, merge_tag);
        }

        let core_tag = CoreTag::read(tag).unwrap_or_else(|message| {
            let path = self.path();
            self.faults.push(position, &path, message);
            CoreTag::Text
        });
        (core_tag, None)
    }

    fn start_document(&mut self, position: Position) -> Result<(), FatalFault> {
        self.document_count = self.document_count.saturating_add(1);
        if self.document_count > 1 {
            return Err(FatalFault {
                position,
                message: "a second document begins here, but only one is allowed; remove `---` and the other document"
                    .to_owned(),
            });
        }
        Ok(())
    }

    /// Adds to the total cost, and fails if that exceeds a limit.
    fn add_cost(&mut self, cost: Cost, position: Position) -> Result<(), FatalFault> {
        self.spent = self.spent.with_sibling(cost);
        let stop = |message| Err(FatalFault { position, message });

        if self.open.len().saturating_add(cost.height) > DEPTH_MAX {
            return stop(too_deep());
        }
        if self.spent.nodes > self.nodes_max {
            return stop(format!("the document has more than {} values, with all aliases expanded", self.nodes_max));
        }
        if self.spent.bytes > self.bytes_max {
            return stop(format!(
                "the document has more than {} bytes of text, with all aliases expanded",
                self.bytes_max
            ));
        }

        Ok(())
    }

    fn push(
        &mut self,
        position: Position,
        anchor: usize,
        merge_tag: Option<MergeTag>,
        collection: OpenCollection,
    ) -> Result<(), FatalFault> {
        let cost = Cost { nodes: 1, bytes: 0, height: 1 };
        self.add_cost(cost, position)?;
        self.open.push(Frame { position, anchor, merge_tag, cost, collection });
        Ok(())
    }

    fn pop(&mut self) -> Result<(), FatalFault> {
        let Some(frame) = self.open.pop() else {
            return Ok(());
        };

        let mut cost = frame.cost;
        let content = match frame.collection {
            OpenCollection::List(items) => Content::List(items),
            OpenCollection::Map { mut entries, mut lines, merges, key: _ } => {
                for value in &merges {
                    cost = cost.with_sibling(self.merge(value, &mut entries, &mut lines, frame.position)?);
                }
                Content::Map(entries)
            }
        };

        let position = frame.position;
        self.insert_new(Node { position, merge_tag: frame.merge_tag, content, cost }, frame.anchor);
        Ok(())
    }

    /// Adds the entries of a mapping, or of each mapping in a list, unless they already exist.
    fn merge(
        &mut self,
        value: &Rc<Node>,
        entries: &mut Vec<Entry>,
        lines: &mut BTreeMap<String, u32>,
        position: Position,
    ) -> Result<Cost, FatalFault> {
        let mut cost = Cost::default();
        let sources = match &value.content {
            Content::List(items) => items.iter().collect(),
            Content::Map(_) | Content::Scalar(_) => vec![value],
        };

        for source in sources {
            let Content::Map(source_entries) = &source.content else {
                self.faults.push(source.position, &self.path(), "`<<` takes a mapping or a list of mappings");
                continue;
            };
            for entry in source_entries {
                if let Slot::Vacant(slot) = lines.entry(entry.key.clone()) {
                    slot.insert(entry.position.line);
                    let entry_cost = Cost { nodes: 1, bytes: entry.key.len(), height: 0 }.with_child(entry.value.cost);
                    self.add_cost(entry_cost, position)?;
                    cost = cost.with_sibling(entry_cost);
                    entries.push(Entry {
                        key: entry.key.clone(),
                        position: entry.position,
                        value: Rc::clone(&entry.value),
                    });
                }
            }
        }

        Ok(cost)
    }

    fn resolve_alias(&mut self, anchor: usize, position: Position) -> Result<(), FatalFault> {
        let Some(node) = self.anchors.get(&anchor).map(Rc::clone) else {
            return Err(FatalFault { position, message: "an alias refers to a value that contains it".to_owned() });
        };

        self.unused_anchors.remove(&anchor);
        self.add_cost(node.cost, position)?;
        self.insert_node(node);
        Ok(())
    }

    fn insert_new(&mut self, node: Node, anchor: usize) {
        let node = Rc::new(node);
        if anchor != 0 {
            self.anchors.insert(anchor, Rc::clone(&node));
        }
        self.insert_node(node);
    }

    /// Adds a complete node in its place: as the root, an item, a key, or a value.
    fn insert_node(&mut self, node: Rc<Node>) {
        let Some(frame) = self.open.last_mut() else {
            self.root = Some(node);
            return;
        };

        frame.cost = frame.cost.with_child(node.cost);
        match &mut frame.collection {
            OpenCollection::List(items) => items.push(node),
            OpenCollection::Map { entries, lines, key, merges } => match key.take() {
                None => match new_key(&node, lines) {
                    Ok(next_key) => *key = Some(next_key),
                    Err(message) => {
                        *key = Some(Key::Faulty);
                        self.refuse_key(&node, message);
                    }
                },
                Some(Key::Merge) => merges.push(node),
                Some(Key::Faulty) => {}
                Some(Key::Named(key, position)) => entries.push(Entry { key, position, value: node }),
            },
        }
    }

    fn refuse_key(&mut self, key: &Node, message: String) {
        let path = match key.scalar() {
            Some(scalar) => self.path().key(&scalar.text),
            None => self.path(),
        };
        self.faults.push(key.position, &path, message);
    }
}

/// Reads a node as a key and records its line in `lines`, or returns why it is not a valid key.
fn new_key(node: &Node, lines: &mut BTreeMap<String, u32>) -> Result<Key, String> {
    let Some(scalar) = node.scalar() else {
        return Err(
            "a key must be text, not a list or a mapping; text that begins with `{` or `[` must be in quotation marks"
                .to_owned(),
        );
    };
    if scalar.plain && scalar.text == "<<" {
        return Ok(Key::Merge);
    }

    match lines.entry(scalar.text.clone()) {
        Slot::Vacant(slot) => {
            slot.insert(node.position.line);
            Ok(Key::Named(scalar.text.clone(), node.position))
        }
        Slot::Occupied(first) => Err(format!(
            "the key {} appears twice in this mapping, first on line {}",
            excerpt(&scalar.text),
            first.get()
        )),
    }
}
