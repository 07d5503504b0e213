"""The session libraries. Their options, ACLs and settings are read from the manual, so the manual is what is tested."""
import dataclasses
import pathlib

import pages
from pages import ROOT

PAGE, SITES = ROOT / "net/docs/sessions.md", pathlib.Path(__file__).resolve().parent / "sites"
SECTIONS = pages.libraries(PAGE)


@dataclasses.dataclass
class Library:
    name: str
    title: str  # of its section
    site: str
    refreshed_by: str = "/"  # the request that extends a session
    has_lock: bool = False  # that holds across regions
    is_ordered: bool = False  # some of its commands may run at a sequencer in another region
    has_index: bool = False
    has_guests: bool = True
    lists_devices: bool = False  # a user can end the sessions of other devices
    in_scripts: tuple = ()  # commands that only the scripts of the library send
    is_proxy: bool = False  # it keeps its ids, and deletes a session that it does not find

    def __post_init__(self):
        section = SECTIONS[self.title]
        self.options, (self.acl,), self.settings = section.options, section.code("ACL"), section.code("Settings")
        self.ini = self.settings if self.site == "phpredis.php" else []
        source = (SITES / self.site).read_text()
        unused = [setting for setting in self.settings if setting not in source and setting not in self.ini]
        assert not unused, f"{self.site} lacks settings that {PAGE.name} names: {unused}"
        assert ("replayed" in section.text) == ("import replay" in source), f"{PAGE.name} must say whether {self.title} is replayed"

    def command(self, port, ca_file):
        site = SITES / self.site
        ini = ["-d" + setting for setting in (*self.ini, "openssl.cafile=" + ca_file)]
        return {".js": ["node"], ".py": ["/usr/bin/python3", "-B"], ".php": ["php", *ini, "-S", f"127.0.0.1:{port}"],
                ".ru": ["puma", "-e", "production", "-t", "16", "-b", f"tcp://127.0.0.1:{port}"]}[site.suffix] + [str(site)]


LIBRARIES = {library.name: library for library in [
    Library("express", "Express", "express.js"),
    Library("django", "Django", "django_cache.py", refreshed_by="/cart?ms=0", is_ordered=True),
    Library("php", "PHP", "phpredis.php"),
    Library("php_locks", "PHP with locks", "phpredis.php", has_lock=True, is_ordered=True),
    Library("laravel", "Laravel", "laravel.php"),
    Library("rack", "Rack", "rack.ru"),
    Library("better_auth", "Better Auth", "better_auth.js", has_guests=False, lists_devices=True, in_scripts=("incr", "expire"),
            is_ordered=True),
    Library("spring", "Spring Session", "spring.py", is_ordered=True),
    Library("spring_indexed", "Spring Session, indexed", "spring_indexed.py", has_index=True, is_ordered=True),
    Library("aspnet", "ASP.NET Core", "aspnet.py"),
    Library("oauth2_proxy", "oauth2-proxy", "oauth2_proxy.py", refreshed_by="/cart?ms=0", has_guests=False, is_proxy=True,
            is_ordered=True),
]}
assert set(SECTIONS) == {library.title for library in LIBRARIES.values()}, f"a library of {PAGE.name} has no site"


def options(libraries):
    """By name. The rules of several libraries follow each other in one value."""
    values = {}
    for line in dict.fromkeys(line for library in libraries for line in library.options):
        name, value = line.split(" ", 1)
        values.setdefault(name, []).append(value)
    return {name: " ".join(rules) for name, rules in values.items()}
