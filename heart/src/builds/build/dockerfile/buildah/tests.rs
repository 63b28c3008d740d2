//! Dockerfiles as users write them. The commands of rewritten `RUN` instructions run in a real shell.

use std::process::Command;

use super::rewrite::Rewritten;
use super::*;

fn inputs() -> BuildInputs {
    BuildInputs { version: 28, architecture: "amd64".to_owned(), ..BuildInputs::default() }
}

fn rewritten(instructions: &str) -> Rewritten {
    rewrite(&format!("FROM scratch\n{instructions}"), &inputs()).unwrap()
}

fn refusal(file: &str) -> String {
    rewrite(file, &inputs()).unwrap_err().to_string()
}

fn contents(rewritten: &Rewritten) -> Vec<&str> {
    rewritten.documents.values().map(String::as_str).collect()
}

#[test]
fn a_file_without_new_syntax_stays_as_it_is() {
    let file = "# syntax=x\r\nfrom a AS b\nRUN echo '<<A' \"b <<B\" $((1<<2)) $((1 << 2)) \\\n  # <<C\n  && cat <<<d\n\
                RUN [\"echo\", \"<<E\"]\nCMD cat <<F\nRUN ls --link\n# the end";

    assert_eq!(rewrite(file, &inputs()).unwrap().text, file);
}

#[test]
fn here_documents_of_run_print_what_they_do_in_docker() {
    for (instruction, expected) in [
        ("RUN <<EOF\nA='é\\n%s'\n# FROM x\n\nprintf %s \"$A\" \\\n  b\nEOF", "é\\n%sb"),
        ("RUN <<EOF\r\necho a\r\necho b\r\nEOF\r\n", "a\nb\n"),
        ("run <<EOT sh\necho $((1 + 1))\nEOT\n", "2\n"),
        ("RUN cat <<-'A' && \\\n cat << B\n\t$1 \\$\n\tA\n\t${X:-x}\nB\n", "$1 \\$\n\tx\n"),
        ("RUN cat 3<<\"the end\" <&3\n`a`\nthe end\n", "`a`\n"),
        ("RUN <<A\ncat <<B\ninner\nB\nA\n", "inner\n"),
    ] {
        let text = rewritten(instruction).text;

        let command = text.strip_prefix("FROM scratch\nRUN ").unwrap();
        let output = Command::new("sh").args(["-c", command]).output().unwrap();
        assert_eq!(command.lines().count(), 1, "{command}");
        assert_eq!(String::from_utf8(output.stdout).unwrap(), expected, "{command}");
    }
}

#[test]
fn a_changed_script_changes_its_instruction() {
    let [first, second] = [1, 2].map(|number| {
        rewritten(&format!("RUN --mount=type=cache,target=/a <<-EOF\n\t#!/bin/python\n\tprint({number})\n\tEOF\n"))
    });

    assert_eq!(contents(&first), ["#!/bin/python\nprint(1)\n"]);
    assert!(first.text.contains("RUN --mount=type=cache,target=/a --mount=type=bind,"));
    assert_ne!(first.text, second.text);
}

#[test]
fn copy_gets_one_instruction_per_here_document_and_loses_link() {
    let result = rewritten("COPY --link=true a /\nADD --link --chown=5 b <<c.txt <<'../d' $D/\n1\nc.txt\n2\n../d\n");

    let [first_digest, second_digest] = ["1\n", "2\n"].map(|text| common::digest::Digest::of(text.as_bytes()));
    let copy = "COPY --from=pm-here-documents --chown=0:0 --chown=5";
    assert_eq!(
        result.text,
        format!(
            "FROM scratch\nCOPY a /\nADD --chown=5 b $D/\n{copy} {first_digest}/c.txt $D/\n\
             {copy} {second_digest}/.._d $D/\n"
        )
    );
}

#[test]
fn copy_expands_variables_unless_the_delimiter_is_quoted() {
    let file = "ARG GLOBAL=g HIDDEN=h\nFROM scratch AS base\nARG GLOBAL GIVEN=default TARGETARCH\n\
                ENV A=\"$GLOBAL\"s B='$A b' C=$A\nENV OLD two words\nFROM base\n\
                COPY <<EOF /a\n\"$A\" '$B' [$C$HIDDEN] $OLD $GIVEN ${NONE:-$TARGETARCH} \\$uri\\\\\nEOF\n\
                COPY <<\"EOF\" /b\n$A \\$\nEOF\n";
    let mut inputs = inputs();
    inputs.arguments.insert("GIVEN".to_owned(), "given".to_owned());

    let result = rewrite(file, &inputs).unwrap();

    let mut documents = contents(&result);
    documents.sort_unstable();
    assert_eq!(documents, ["\"gs\" '$A b' [] two words given amd64 $uri\\\n", "$A \\$\n"]);
}

#[test]
fn a_base_image_is_only_needed_for_variables_that_the_file_does_not_set() {
    let self_contained = "FROM node:22\nENV A=1\nCOPY <<EOF /a\n$A \\$B\nEOF\n";
    let inherited = "ARG TAG=22\nFROM node:$TAG\nENV PATH=/app:$PATH\nCOPY <<EOF /a\n$PATH\nEOF\n";
    let mut inputs = inputs();

    assert!(rewrite(self_contained, &inputs).unwrap().needed_images.is_empty());
    let needed = rewrite(inherited, &inputs).unwrap().needed_images;
    assert_eq!(Vec::from_iter(needed), ["node:22"]);

    let variables = Variables::from([("PATH".to_owned(), "/bin".to_owned())]);
    inputs.images.insert("node:22".to_owned(), variables);
    assert_eq!(contents(&rewrite(inherited, &inputs).unwrap()), ["/app:/bin\n"]);
}

#[test]
fn refusals_name_the_line_and_the_reason() {
    let bomb = format!("FROM a\nENV A=aa\n{}", "ENV A=$A$A\n".repeat(1_000));
    for (file, expected) in [
        (
            "FROM a\nRUN <<A\nA\n\nCOPY \\\n --parents a /\n",
            "5: `COPY --parents` needs buildah 1.40, but this node has 1.28",
        ),
        ("FROM a\nRUN --mount=type=secret,id=A,env=A b\n", "needs buildah 1.44"),
        ("FROM a\nRUN <<EOF\n EOF\n", "2: the here-document has no closing line `EOF`"),
        ("FROM a\nCOPY <<A /a\n${B%.*}\nA\n", "2: a here-document of COPY cannot use patterns"),
        (&bomb, "expand to more than 16 MiB"),
    ] {
        assert!(refusal(file).contains(expected), "{}", refusal(file));
    }
}

#[test]
fn a_flag_is_accepted_with_a_newer_buildah_or_in_an_unused_stage() {
    let file = "FROM a AS Tools\nCOPY --parents a /\nFROM a AS plain\nFROM a\nCOPY --from=tools /a /a\n";
    let newer = BuildInputs { version: 40, ..inputs() };
    let plain = BuildInputs { target: "plain".to_owned(), ..inputs() };

    assert!(refusal(file).starts_with("2: "));
    assert_eq!(rewrite(file, &newer).unwrap().text, file);
    assert_eq!(rewrite(file, &plain).unwrap().text, file);
}

#[test]
fn stage_that_a_variable_chooses_is_named() {
    let file = "ARG KIND=small\nFROM a:$KIND AS base-small\nFROM base-${KIND} AS last\n";

    let rewritten = rewrite(file, &inputs()).unwrap().text;

    assert_eq!(rewritten, file.replace("${KIND}", "small"));
}

#[test]
fn mounts_get_absolute_targets_and_flags_that_buildah_knows() {
    let text = rewritten(
        "ARG D=b\nWORKDIR /a\nWORKDIR $D\nRUN --mount=target=. --mount=type=cache,dst=c,sharing=private x\n\
         RUN --network=host y\nCOPY --link a /b \\",
    )
    .text;

    let expected = "RUN --mount=target=/a/b --mount=type=cache,dst=/a/b/c,sharing=shared x\nRUN y\nCOPY a /b";
    assert!(text.trim_end().ends_with(expected), "{text}");
}

#[test]
fn a_relative_mount_is_in_the_directory_of_the_base_image() {
    let file = "FROM base\nWORKDIR b\nRUN --mount=target=c x\n";
    let mut inputs = inputs();
    assert_eq!(rewrite(file, &inputs).unwrap().needed_images.len(), 1);
    let directory = [(WORKING_DIRECTORY.to_owned(), "/a".to_owned())];
    inputs.images.insert("base".to_owned(), directory.into());

    let text = rewrite(file, &inputs).unwrap().text;

    assert!(text.ends_with("RUN --mount=target=/a/b/c x\n"), "{text}");
}

#[test]
fn instructions_that_would_fail_later_or_change_silently_are_refused() {
    for (instruction, reason) in [
        ("COPY --chmod=+x a /b", "lacks `--chmod=+x`"),
        ("ADD --unpack a /b", "support `--unpack`"),
        ("ARG M=${V%%.*}", "support a pattern"),
        ("COPY <<A /b\n${V:?needed}\nA", "requires a variable"),
    ] {
        let refusal = refusal(&format!("FROM scratch\n{instruction}\n"));

        assert!(refusal.starts_with("2: ") && refusal.contains(reason), "{refusal}");
    }
}

/// D7, X8
#[test]
fn result_that_would_differ_from_docker_is_refused_until_its_advice_is_followed() {
    for (wrong, corrected) in [
        ("\nVOLUME [\"/data\"]\nRUN chown 1 /data/a", "RUN chown 1 /data/a\nVOLUME /data\nRUN ls /database"),
        ("ARG A=1\nFROM base\nRUN echo ${A}", "ARG A=1\nFROM base\nARG A=1\nRUN echo ${A}"),
        ("\n\nRUN --mount=target=/a,rw make", "RUN --mount=type=cache,target=/a,rw make"),
    ] {
        let [wrong, corrected] = [wrong, corrected].map(|lines| format!("FROM scratch AS base\n{lines}\n"));

        assert!(refusal(&wrong).starts_with("4: buildah"), "{wrong}");
        assert_eq!(rewrite(&corrected, &inputs()).unwrap().text, corrected);
    }
}
