# Runs the tests, then publishes the files of scripts/release for a tag such as v0.2.0, as a generic package of the project.
# A nightly schedule, which is a setting of the project, runs only the tests.
workflow:
  rules:
    - if: $CI_COMMIT_TAG =~ /^v/
    - if: $CI_PIPELINE_SOURCE == "schedule"

default:
  image: rust:1.100-bookworm

build:
  stage: build
  rules:
    - if: $CI_COMMIT_TAG
  timeout: 3h
  parallel:
    matrix:
      - RUNNER: [saas-linux-medium-amd64, saas-linux-small-arm64]
  tags: [$RUNNER]
  script:
    - apt-get update -q && apt-get install -y -q --no-install-recommends python3-venv
    - &download-url export PM_DOWNLOAD_URL="$CI_API_V4_URL/projects/$CI_PROJECT_ID/packages/generic/paasmaker/$CI_COMMIT_TAG"
    - scripts/release downloads
  artifacts:
    paths: [downloads]

test:
  stage: test
  needs: []
  # The limit of GitLab's hosted runners.
  timeout: 3h
  parallel:
    matrix:
      # The soak tier ends with the limits on speed, and with a year of a cluster.
      - COMMAND: [scripts/check --all, scripts/test --soak]
  tags: [saas-linux-medium-amd64]
  script:
    - scripts/install-test-tools --soak
    # Without `CI`, tests that this runner cannot run are counted instead of failing.
    - env -u CI $COMMAND

publish:
  stage: deploy
  rules:
    - if: $CI_COMMIT_TAG
  script:
    - *download-url
    - scripts/release --index downloads
    - |
      for file in downloads/*; do
        echo "JOB-TOKEN: $CI_JOB_TOKEN" | curl -fsS -H @- -T "$file" "$PM_DOWNLOAD_URL/${file##*/}"
      done
