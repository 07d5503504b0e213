"""The applications that work on a cluster during its life. To add one, write a subclass of Application, and list it here."""
from apps.articles import Articles
from apps.ballast import Ballast
from apps.baskets import Baskets
from apps.buckets import Buckets
from apps.devices import Devices
from apps.large_renames import LargeRenames
from apps.favourites import Favourites
from apps.feeds import Feeds
from apps.jobs import Jobs
from apps.journals import Journals
from apps.ledger import Ledger
from apps.limiters import Limiters
from apps.locks import Locks
from apps.logins import Logins
from apps.pages import Pages
from apps.photos import Photos
from apps.prices import Prices
from apps.races import Races
from apps.records import Records
from apps.sessions import Sessions
from apps.settings import Settings
from apps.tiers import Tiers
from apps.uploads import Uploads
from apps.visitors import Visitors

ALWAYS = (Sessions, Limiters, Pages, Settings, Uploads, Ledger, Journals, Baskets, Races, Devices, LargeRenames)
WITH_LIMITS = (Ballast, Favourites, Records)
WITH_LRU = (Visitors,)  # with an -lru policy, on nodes of ordinary size
WITH_VOTERS = (Jobs, Locks)  # they have clients of their own, since these may wait for a leader
WITH_SSDS = (Tiers,)
WITH_ROOMY_SSDS = (Photos, Records)  # they take the place of WITH_LIMITS where the SSDs have room for all
WITH_LINKS = (Articles,)  # it has clients of its own, since its reads may wait for a far region
WITH_GROUPS = (Logins,)
WITH_SPLITS = (Feeds,)  # with groups, if nodes have split-transactions
WITH_LEAVES = (Prices,)
WITHOUT_UPGRADE = (Buckets,)  # 0.5.0 does not keep its promise
ALL = (ALWAYS + WITH_LINKS + WITH_LIMITS + WITH_VOTERS + WITH_SSDS + WITH_ROOMY_SSDS + WITH_GROUPS + WITH_SPLITS + WITH_LEAVES +
       WITH_LRU + WITHOUT_UPGRADE)
