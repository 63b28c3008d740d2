"""Celery's scheduler, with the last runs in the broker's Redis, so that intervals continue across releases."""

from datetime import datetime

from celery import beat


class Scheduler(beat.Scheduler):
    def setup_schedule(self):
        self.merge_inplace(self.app.conf.beat_schedule)
        self.install_default_entries(self.schedule)
        for entry in self.schedule.values():
            entry.last_run_at = datetime.fromtimestamp(self.last_run(entry), self.app.timezone)

    def reserve(self, entry):
        entry = super().reserve(entry)
        self.store(entry, overwrite=True)
        return entry

    def last_run(self, entry):
        stored = self.store(entry, overwrite=False)
        if stored is not None:
            return float(stored)

        # Without a Redis, intervals count from 1970, so every release agrees on when they end.
        now = entry.last_run_at.timestamp()
        interval = getattr(entry.schedule, "seconds", None)
        return now - now % interval if interval else now

    def store(self, entry, overwrite):
        """Stores the entry's last run. Returns the stored time, or None if there is no Redis."""
        key = f"paasmaker:beat:{self.app.main}:{entry.name}"
        try:
            with self.app.connection_for_write() as connection:
                if connection.transport.driver_type != "redis":
                    return None
                redis = connection.default_channel.client
                redis.set(key, entry.last_run_at.timestamp(), nx=not overwrite)
                return redis.get(key)
        except Exception as error:
            beat.logger.warning("could not store the last run of %s: %s", entry.name, error)
            return None
