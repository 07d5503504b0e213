"""The names of the excuses of a life. Each has a row in test/hunt/excuses.md."""

NAMES = (
    # Checks. A fault that two of these hide counts for the later one, as a rule.
    'clock-slack', 'write-lost-with-its-node', 'write-lost-with-any-node',
    'stale-read-after-fault',
    'limiter-without-expiry', 'job-lost-with-its-take', 'miss-during-outage', 'miss-after-wait',
    'evicted-without-large-node', 'lost-with-large-node', 'evicted-while-stranded', 'evicted-before-replicated', 'evicted-everywhere',
    'lost-with-forgotten-node',
    'hot-key-evicted-in-burst', 'hot-key-evicted-in-partition', 'hot-key-evicted-at-random',
    # Requests, and what operators meet.
    'clusterdown',
    'tryagain-while-moving', 'forwarded-request-unanswered', 'home-fails', 'rename-misses-key',
    'command-repeated', 'below-least-maxmemory',
    # Lives that skip a check, or get a gentler load.
    'gentler-with-groups', 'no-backup-of-far-values',
    'rss-under-sanitizer', 'no-network-faults', 'link-not-overloaded',
)
