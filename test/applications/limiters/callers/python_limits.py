"""The strategies of limits, on which Flask-Limiter builds."""
import os
import sys

import limits

strategy = {"limits_fixed": limits.strategies.FixedWindowRateLimiter, "limits_moving": limits.strategies.MovingWindowRateLimiter}
storage = limits.storage.storage_from_string("redis://127.0.0.1:" + os.environ["PORT"])  # the limiter has only a weak reference
limiter = strategy[sys.argv[1]](storage)
for key, limit, seconds in map(str.split, sys.stdin):
    print("yes" if limiter.hit(limits.RateLimitItemPerSecond(int(limit), int(seconds)), key) else "no", flush=True)
