# Runs the tests, then publishes the files of scripts/release for a tag such as v0.2.0, as a generic package of the project.
workflow:
  rules:
    - if: $CI_COMMIT_TAG =~ /^v/

default:
  image: rust:1.95-bookworm

build:
  stage: build
  timeout: 3h
  parallel:
    matrix:
      - RUNNER: [saas-linux-medium-amd64, saas-linux-small-arm64]
  tags: [$RUNNER]
  script:
    - apt-get update -q && apt-get install -y -q --no-install-recommends python3-venv
    - scripts/release downloads
  artifacts:
    paths: [downloads]

test:
  stage: test
  needs: []
  timeout: 2h
  tags: [saas-linux-medium-amd64]
  script:
    - scripts/install-test-tools
    # Without `CI`, tests that this runner cannot run are counted instead of failing.
    - env -u CI scripts/test

publish:
  stage: deploy
  script:
    - export PM_DOWNLOAD_URL="$CI_API_V4_URL/projects/$CI_PROJECT_ID/packages/generic/paasmaker/$CI_COMMIT_TAG"
    - scripts/release --index downloads
    - |
      for file in downloads/*; do
        echo "JOB-TOKEN: $CI_JOB_TOKEN" | curl -fsS -H @- -T "$file" "$PM_DOWNLOAD_URL/${file##*/}"
      done
