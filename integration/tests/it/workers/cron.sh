#!/bin/sh
# A cron's command, which runs until the test releases its lock. Its scheduled time identifies it.
set -eu
echo "started $PM_CRON_SCHEDULED $PM_INSTANCE" >>"$LEDGER/crons"
flock --shared "$LEDGER/cron.lock" true
echo "finished $PM_CRON_SCHEDULED $PM_INSTANCE" >>"$LEDGER/crons"
