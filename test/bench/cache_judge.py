"""The verdicts of make bench-caches. The promise: no fill outlives an invalidation that came over a second after it."""
import collections
import dataclasses

PROMISED_S = 1
OUTLIVED, RACED = 'filled over 1 s before the change', 'filled within 1 s of a change'

Span = collections.namedtuple('Span', 'began ended')


@dataclasses.dataclass
class History:
    """Of one row."""
    changes: list = dataclasses.field(default_factory=list)  # the request that made version 1, 2 and so on
    requests: list = dataclasses.field(default_factory=list)  # all that may have cached the row, also those that failed

    def is_old(self, version, asked_at):
        return any(change.ended < asked_at for change in self.changes[version:])

    def verdict(self, version, read_at, loses_tags=False):
        """For a copy that is cached after all regions have caught up. The database returned it at read_at.
        A request stores its copy before it ends, and invalidates after it begins. So a slow site cannot fail the store."""
        if version >= len(self.changes):
            return None
        if loses_tags and any(began <= read_at <= ended for began, ended in self.changes):
            return RACED
        filled_by = max((ended for began, ended in self.requests if began <= read_at <= ended), default=read_at)
        return OUTLIVED if self.changes[-1].began - filled_by > PROMISED_S else RACED
