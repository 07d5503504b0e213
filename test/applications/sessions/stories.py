"""What a user of each library must see in three regions, on a cluster with only the options and the ACL that the manual gives it."""
import concurrent.futures
import contextlib
import itertools
import re
import time

from . import stores, websites
from .libraries import SITES
from .stores import REGIONS, far, until
from .websites import Browser

EU, US, AP = REGIONS
NEVER_EXTENDED = re.compile(r":expirations:|\|/sign-")  # Spring's sets of sessions by minute, and Better Auth's rate limits


def expect(what, found, wanted):
    assert found == wanted, f"{what}: {found}, not {wanted}"


def users_everywhere(browser):
    browser.store.settle()
    return {browser.copy().get(region)[0] for region in REGIONS}


def log_in(browser, user, regions=REGIONS):
    """A login form keeps its CSRF token in the guest's session. The cart stands for that token."""
    form, login, then = regions
    cookie = browser.cookie
    browser.get(form, "/cart?ms=0")
    if browser.cookie == cookie:
        browser.store.settle()  # a change of an existing session crosses while the user types the password
    cart = "1" if browser.library.has_guests else "0"
    expect("the guest's session at the login", browser.get(login, "/login?user=" + user), ["guest", cart])
    expect("right after the login", browser.get(then), [user, cart])


def refresh(browser):
    def expiries():
        browser.store.settle()
        return {(i, key): at for i, client in browser.store.clients.items() for key in client.ask("KEYS", "*")
                if (at := client.ask("PEXPIRETIME", key)) > 0 and not NEVER_EXTENDED.search(key)}

    before = expiries()
    time.sleep(1)
    browser.get(US, browser.library.refreshed_by)
    after = expiries()
    assert before and all(after[key] > at for key, at in before.items()), f"not extended: {before}, {after}"


def change_id(browser, user):
    old = browser.copy()
    found = browser.get(EU, "/rotate")
    expect("right after a change of the id", browser.get(AP), [user, found[1]])
    expect("the old id", users_everywhere(old), {"guest"})


def use_tabs(browser, user):
    """Two in each region at once. With a lock, no update is lost."""
    browser.store.settle()
    cart = int(browser.get(EU)[1])
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        list(pool.map(lambda region: browser.copy().get(region, "/cart?ms=100"), REGIONS * 2))
    expect("after concurrent requests", users_everywhere(browser), {user})
    if browser.library.has_lock:
        expect("the cart after concurrent requests", int(browser.get(EU)[1]), cart + 6)


def log_out(browser, user):
    old = browser.copy()
    expect("the logout", browser.get(US, "/logout")[0], user)
    expect("after the logout", users_everywhere(old), {"guest"})
    for region in REGIONS * browser.library.has_index:
        until(far.PATIENCE_S, lambda: old.cookie.partition("=")[2] in browser.get(region, "/destroyed"), lambda: f"no event in {region}")


def write_late(browser, user):
    """A slow request reads the session before the logout, and saves it afterwards. Returns its tab, or None if it missed that order."""
    tab = browser.copy()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        slow = pool.submit(tab.copy().get, AP, "/cart?ms=1500")
        time.sleep(0.7)
        expect("the logout", browser.get(EU, "/logout")[0], user)
        is_late = not slow.done() or browser.library.has_lock
        return tab if isinstance(slow.exception(), websites.Invalidated) or slow.result()[0] == user and is_late else None


def check_index(browser, user):
    browser.store.settle()
    for region in REGIONS * browser.library.has_index:
        expect("the user's index", browser.get(region, "/index?user=" + user), [browser.cookie.partition("=")[2]])


def use_devices(store, library, path, keeps_own):
    """Both sides of a partition rewrite the user's list of sessions, and one side extends a session that the other has ended."""
    old, *devices = (Browser(store, library) for _ in range(1 + len(REGIONS)))
    user = "cy" + path.replace("/", "-")
    log_in(old, user)
    store.settle()
    store.set_links(cut_off=AP)
    old.copy().get(EU, "/logout")
    with contextlib.suppress(websites.Invalidated):
        old.copy().get(AP, "/cart?ms=0")
    for device, region in zip(devices, REGIONS):
        device.get(region, "/login?user=" + user)
    store.set_links()
    expect("a logout in a partition", users_everywhere(old), {"guest"})
    expect("the user's devices", devices[0].get(EU, "/devices"), [str(len(devices))])
    devices[0].get(EU, path)
    expect("after " + path, list(map(users_everywhere, devices)), [{user if keeps_own else "guest"}, {"guest"}, {"guest"}])
    log_in(old, user)
    expect("revoked lists", store.clients[0].ask("REVOCATIONS", 0, "MATCH", "*sessions*", "COUNT", 100000), ["0", []])


def check_acl(store, library):
    """The ACL has each command that the library sends, and no other."""
    expect("ACL LOG", [entry for client in store.clients.values() for entry in client.ask("ACL", "LOG")], [])
    sent = {name.replace("cmdstat_", "+") for client in store.clients.values() for name in client.info("commandstats")}
    in_scripts = re.findall(r"redis.call\('(\w+)", (SITES / library.site).read_text())  # which INFO does not count
    sent |= {"+" + name.lower() for name in (*in_scripts, *library.in_scripts)}
    expect("needless rights", {rule for rule in library.acl.split() if rule.startswith("+")} - sent, set())


def tell(store, library):
    def late_tab():
        browser = Browser(store, library)
        log_in(browser, "ben")
        return write_late(browser, "ben")

    ann = Browser(store, library)
    log_in(ann, "ann")
    refresh(ann)
    if not library.is_proxy:
        change_id(ann, "ann")
    use_tabs(ann, "ann")
    check_index(ann, "ann")
    log_out(ann, "ann")
    log_in(ann, "ann")
    check_index(ann, "ann")
    for n, regions in enumerate(itertools.permutations(REGIONS)):
        log_in(Browser(store, library), f"user{n}", regions)
    tab = until(far.PATIENCE_S, late_tab, lambda: "no request was slower than the logout")
    is_undone = users_everywhere(tab) != {"guest"}
    if not is_undone:
        log_in(tab, "ben")  # the slow response may have given the browser its old cookie back
    if isinstance(store, stores.Anneal):
        assert not is_undone, "a late write has undone the logout"
        if library.lists_devices:
            use_devices(store, library, "/logout-others", keeps_own=True)
            use_devices(store, library, "/logout-all", keeps_own=False)
        check_acl(store, library)
    return f"logins show at once in other regions, also after a logout; a late write {'undoes' if is_undone else 'leaves'} the logout"


def run(library, on_redis):
    with (stores.Redis if on_redis else stores.Anneal)([library], 1) as store:
        try:
            websites.start(store)
            return tell(store, library)
        except Exception as e:
            e.add_note("".join(f"--- {name}\n{text[-1000:]}" for name, text in store.logs().items() if text))
            raise
