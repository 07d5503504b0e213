"""The names of the excuses of a life. Each has a row in test/hunt/excuses.md."""

NAMES = (
    # Checks. A fault that two of these hide counts for the later one, as a rule.
    'clock-slack', 'write-lost-with-its-node', 'write-lost-after-leave', 'write-lost-with-any-node', 'stale-read-after-restart',
    'stale-read-after-move', 'stale-read-after-rerouting', 'append-lost', 'purge-late-in-groups', 'miss-after-purge',
    'limiter-without-expiry', 'job-lost-with-its-take', 'lock-without-holder', 'miss-during-outage', 'miss-after-wait',
    'evicted-without-large-node', 'lost-with-large-node', 'evicted-while-stranded', 'evicted-before-replicated', 'part-of-key-left',
    'hot-key-evicted-early', 'hot-key-evicted-in-burst', 'hot-key-evicted-in-partition', 'hot-key-evicted-at-random',
    'memory-slightly-over', 'memory-spike', 'memory-over-after-partition', 'memory-over-with-ssd', 'cache-empty-after-resync',
    'cache-empty-under-overload', 'expiry-before-upgrade',
    # Requests, and what operators meet.
    'request-unanswered', 'tryagain-when-full', 'tryagain-for-decided-key', 'decided-write-unanswered', 'clusterdown',
    'tryagain-while-moving', 'forwarded-request-unanswered', 'error-after-stall', 'rename-misses-key',
    'health-check-fails', 'command-repeated', 'stop-reports-lost-writes', 'warm-restart-fetches', 'promise-untried',
    # Lives that skip a check, or get a gentler load.
    'memory-return-unchecked', 'ballast-names-repeat', 'no-large-renames', 'gentler-with-groups', 'long-ssd-waits', 'ssd-damage-last',
    'features-after-upgrade', 'diskless-nodes-stop-first', 'rss-under-sanitizer', 'no-network-faults',
    'link-not-overloaded', 'users-pause-for-values',
)
