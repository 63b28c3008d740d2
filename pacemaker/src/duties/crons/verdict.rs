//! What an attempt comes to, whether it sent a request or ran a command.

use pacemaker_core::records::crons::decision::CronResult;

/// The result of an attempt, and one sentence about it for people.
pub(super) type Verdict = (CronResult, String);
