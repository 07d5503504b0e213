"""The rate limiters. Their claims and rules are read from the manual, so the manual is what is tested."""
import dataclasses
import pathlib
import re

from pages import ROOT

PAGE, CALLERS = ROOT / "net/docs/rate-limits.md", pathlib.Path(__file__).resolve().parent / "callers"
ROWS = {title: cells for title, *cells in re.findall(r"(?m)^\| (.+) \| `(.+?)`.* \| (.+) \| (.+) \|$", PAGE.read_text())}
INTERPRETERS = {".js": ["node"], ".py": ["/usr/bin/python3", "-B"], ".rb": ["ruby"], ".php": ["php", "-ddisplay_errors=stderr"]}


@dataclasses.dataclass
class Limiter:
    name: str
    title: str  # of its row
    program: str

    def __post_init__(self):
        self.prefix, exact, holds = ROWS[self.title]
        self.holds, self.is_atomic = {"yes": True, "**no**": False}[holds], {"yes": True, "if decided": True, "no": False}[exact]
        self.is_exact = exact == "yes"  # without any option
        program = CALLERS / self.program
        self.command = [*INTERPRETERS[program.suffix], program, self.name]


LIMITERS = [
    Limiter("flexible", "rate-limiter-flexible 11", "node.js"),
    Limiter("express", "express-rate-limit 8, rate-limit-redis 6", "node.js"),
    Limiter("rack_attack", "Rack::Attack 6.6", "rack_attack.rb"),
    Limiter("laravel", "Laravel 8, `RateLimiter`", "laravel.php"),
    Limiter("laravel_throttle", "Laravel 8, `Redis::throttle`", "laravel.php"),
    Limiter("limits_fixed", "limits 2.8, fixed or moving window", "python_limits.py"),
    Limiter("limits_moving", "limits 2.8, fixed or moving window", "python_limits.py"),
    Limiter("django", "Django REST framework 3.14", "django_throttle.py"),
    Limiter("symfony_window", "Symfony 5.4, fixed window or token bucket", "symfony.php"),
    Limiter("symfony_bucket", "Symfony 5.4, fixed window or token bucket", "symfony.php"),
    Limiter("gcra", "redis-gcra 0.3", "node.js"),
]
assert set(ROWS) == {limiter.title for limiter in LIMITERS}, f"a limiter of {PAGE.name} has no caller"
