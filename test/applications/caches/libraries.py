"""The cache libraries. Their options, policies, ACLs and settings are read from the manual, so the manual is what is tested."""
import dataclasses
import pathlib
import re

import pages
from pages import ROOT

PAGE, SITES = ROOT / "net/docs/cache-libraries.md", pathlib.Path(__file__).resolve().parent / "sites"
SECTIONS = pages.libraries(PAGE)
PACKAGES = ROOT / "build/caches"


@dataclasses.dataclass
class Library:
    name: str
    title: str  # of its section
    site: str  # a file or a folder
    ways: tuple  # to invalidate one row
    rare_ways: tuple = ("flush",)  # too costly for the benchmark, which changes rows all the time
    in_scripts: str = ""  # the rights that only its scripts use
    hides_errors: bool = False  # its site cannot tell that an invalidation has failed
    loses_tags: bool = False  # of an entry that is filled while an invalidation runs, also on one Redis
    names_keys: bool = False  # it invalidates only by DEL and SET, which win without cache-keys

    def __post_init__(self):
        section = SECTIONS[self.title]
        *self.options, policy = section.options
        self.policy, = re.fullmatch(r"maxmemory-policy (.+)", policy).groups()
        (self.acl,), settings = section.code("ACL"), section.code("Settings")
        self.has_lock = "is ordered" in section.item("Locks")
        source = "".join(path.read_text() for path in (SITES / self.site, *SITES.glob(self.site + "/**/*")) if path.is_file())
        unused = [setting for setting in settings if setting not in source]
        assert not unused, f"{self.site} lacks settings that {PAGE.name} names: {unused}"
        assert ("replayed" in section.text) == ("Replays" in source), f"{PAGE.name} must say whether {self.title} is replayed"

    def environment(self):
        return [f"DATABASE={self.name}", f"NODE_PATH={PACKAGES}/node_modules", f"UNPACKED={PACKAGES}/debian/usr/share",
                f"PYTHONPATH={SITES.parents[1]}/sessions/sites", "NEXT_TELEMETRY_DISABLED=1"]

    def command(self, port, ca_file):
        site = SITES / self.site
        php = ["php", "-q", "-derror_log=/dev/stderr", "-dopenssl.cafile=" + ca_file, "-S", f"127.0.0.1:{port}"]
        programs = {".js": ["node", site], ".py": ["/usr/bin/python3", "-B", site], ".php": [*php, site],
                    ".ru": ["puma", "-e", "production", "-t", "16", "-b", f"tcp://127.0.0.1:{port}", site],
                    "wordpress": [*php, site / "index.php"],
                    "next": [PACKAGES / "node_modules/.bin/next", "start", "-H", "127.0.0.1", PACKAGES / "next"]}
        return [*self.environment(), "NODE_EXTRA_CA_CERTS=" + ca_file, *programs[site.suffix or site.name]]


LIBRARIES = {library.name: library for library in [
    Library("wordpress", "WordPress", "wordpress", ("delete", "overwrite"), ("alloptions", "flush"), in_scripts="+scan"),
    Library("mediawiki", "MediaWiki", "mediawiki.php", ("tombstone", "delete"), ("tags",), names_keys=True),
    Library("laravel", "Laravel", "laravel.php", ("delete", "overwrite", "tags"), in_scripts="+exists"),
    Library("symfony", "Symfony", "symfony.php", ("delete", "overwrite", "tags", "pattern"), in_scripts="+get +del +sscan +sunionstore"),
    Library("rails", "Rails", "rails.ru", ("delete", "overwrite", "pattern")),
    Library("django", "Django", "django_cache.py", ("delete", "overwrite", "pattern"), in_scripts="+incrby"),
    Library("cacheops", "django-cacheops", "django_cacheops.py", ("tags",), ("pattern", "flush"), in_scripts="+setex +del +sadd +smembers"),
    Library("keyv", "Keyv", "keyv.js", ("delete", "overwrite")),
    Library("next", "Next.js", "next", ("tags",), ("path",), hides_errors=True, loses_tags=True),
]}
assert set(SECTIONS) == {library.title for library in LIBRARIES.values()}, f"a library of {PAGE.name} has no site"
