// The page about the cluster. It asks this node twice a second at most (state.json, history.json), and not at all while it is hidden. What other
// nodes do, this node knows by gossip. All texts come from clients and other nodes, so they are only ever put in as text, never as HTML.
"use strict";

const ASK_MS = 1000, CURVES_MS = 300000, LATE_MS = 4000, FEW = 12;
const $ = (id) => document.getElementById(id);
let samples = [], fields = [], state = null, chosen = null, lackedSince = 0, answeredAt = 0;

/* ---------------------------------------------------------------- numbers */

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 }), compact = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const count = (n) => whole.format(n);
const short = (n) => (n < 1000 ? whole : compact).format(n);
const several = (n, one, many = one + "s") => `${count(n)} ${n === 1 ? one : many}`;
const percent = (n) => `${n.toFixed(n < 99.95 && n ? 1 : 0)} %`;
function bytes(n) {
  const units = ["bytes", "kB", "MB", "GB", "TB"];
  let at = 0;
  for (; n >= 1000 && at < units.length - 1; at++) n /= 1000;
  return `${n.toFixed(at && n < 100 ? 1 : 0)} ${units[at]}`;
}
function time(ms) {
  if (ms === Infinity) return "over 5 min";
  if (ms < 1) return `${Math.round(ms * 1000)} µs`;
  if (ms < 1000) return `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;
  const s = Math.round(ms / 1000);
  return s < 120 ? `${s} s` : s < 7200 ? `${Math.round(s / 60)} min` : s < 172800 ? `${Math.round(s / 3600)} h` : `${Math.round(s / 86400)} days`;
}
function list(names, most = 3) {
  const left = names.length - most;
  const shown = left > 1 ? [...names.slice(0, most), `${left} others`] : names;
  return shown.length < 2 ? shown.join("") : `${shown.slice(0, -1).join(", ")} and ${shown[shown.length - 1]}`;
}

const in_database = (key) => (key.database ? `${key.key} (database ${key.database})` : key.key);
const in_order = new Intl.Collator("en", { numeric: true }).compare; // 10.0.0.9 before 10.0.0.10

/* -------------------------------------------------------------- the document */

// Changes only what differs, so that the focus stays, and a screen reader hears only news.
function put(node, text) {
  if (node.textContent !== String(text)) node.textContent = text;
}
function make(tag, attributes = {}, ...children) {
  const node = document.createElementNS(/^(svg|path)$/.test(tag) ? "http://www.w3.org/2000/svg" : "http://www.w3.org/1999/xhtml", tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
}
// Makes the children of `parent` one for each item, in this order. Children are kept as long as their item has the same key.
function each(parent, items, keyOf, create, fill) {
  const old = new Map([...parent.children].map((child) => [child.dataset.key, child]));
  items.forEach((item, i) => {
    const key = String(keyOf(item));
    const child = old.get(key) || create(item);
    child.dataset.key = key;
    old.delete(key);
    if (parent.children[i] !== child) parent.insertBefore(child, parent.children[i] || null);
    fill(child, item);
  });
  for (const child of old.values()) child.remove();
}

/* ------------------------------------------------------------------- nodes */

const host = (address) => address.replace(/:[\d@]+$/, "");
const page_of = (address, port) => `http://${host(address)}:${port}/`;

// A node is named by its gossip address, as in the log file: the client port of a node that is down may be unknown.
// The port is left out if each node has a host of its own.
const node_name = (node, hosts, nodes) => (hosts === nodes && hosts > 1 ? host(node.address) : node.address.replace(/@\d+$/, ""));

const version_of = (node) => node.version || "version unknown";

// Adds to each node what it says of itself, a name, and how it is.
function describe() {
  state.regions ||= [];
  const views = new Map(state.views.map((view) => [view.id, view]));
  const hosts = new Set(state.nodes.map((node) => host(node.address)));
  state.nodes.forEach((node, i) => {
    node.self = i === 0;
    if (!node.self) Object.assign(node, views.get(node.id) && { ...views.get(node.id), told: true });
    if (state.paused && !node.self) node.heard = false;
    node.name = node_name(node, hosts.size, state.nodes.length);
    node.late_ms = node.self ? 0 : lateness(node.behind);
    node.kind = !node.heard ? "lost" : node.late_ms > LATE_MS || (node.self && lacks()) ? "late" : "well";
  });
  state.byId = new Map(state.nodes.map((node) => [node.id, node]));
  if (state.groups) describe_fellows();
}

// How long ago this node had no more writes than a node has that is so many behind.
function lateness(behind) {
  if (!behind || !samples.length) return 0;
  const now = samples[samples.length - 1];
  for (let i = samples.length - 1; i >= 0; i--) if (samples[i].written <= now.written - behind) return now.at_ms - samples[i].at_ms;
  return Infinity;
}

// Writes of others that this node has heard of, and has not got for some seconds.
function lacks() {
  const missing = Math.max(0, ...state.nodes.map((node) => node.missing));
  if (!missing) lackedSince = 0;
  else lackedSince = lackedSince || state.at_ms;
  return lackedSince && state.at_ms - lackedSince > LATE_MS ? missing : 0;
}

function condition(node) {
  const behind = node.behind ? `, lacks ${several(node.behind, "write")} from here` : "";
  if (node.self) return lacks() ? `this node, lacks ${several(lacks(), "write")}` : "this node";
  if (node.state === "down") return `down for ${time(node.silent_ms)}${behind}`;
  if (!node.heard) return `unreachable${behind}`;
  if (node.kind === "late") return `${several(node.behind, "write")} behind, ${time(node.late_ms)}`;
  return node.same ? "has all data" : "receiving recent writes";
}

function put_node(item, node) {
  const button = item.firstElementChild;
  const figures = node.keys === undefined || !node.heard ? "" : `${short(node.keys)} keys · ${short(node.commands)} requests/s · ${bytes(node.memory)}`
    + (node.leaves ? ` · ${count_leaves(node.leaves)}` : "");
  const className = `node ${node.kind}${unheard_by_chosen(node) ? " deaf" : ""}`;
  if (button.className !== className) button.className = className;
  put(button.children[0], node.name);
  put(button.children[1], condition(node));
  put(button.children[2], figures);
  put(button.children[3], `${node.id} · ${version_of(node)}`);
  button.setAttribute("aria-label", `${node.name}: ${condition(node)}${figures && ". " + figures}`);
  button.setAttribute("aria-expanded", chosen === node.id);
  button.title = state.nodes.length > FEW ? `${node.name}: ${condition(node)}` : "";
}

const unheard_by_chosen = (node) => ((state.byId.get(chosen) || {}).unheard || []).includes(node.id);

function make_node(node) {
  const button = make("button", { type: "button", "aria-controls": "about" }, make("strong"), make("span", { class: "state" }), make("span"), make("span"));
  button.addEventListener("click", () => {
    chosen = chosen === node.id ? null : node.id;
    show_nodes();
  });
  return make("li", {}, button);
}

function put_side(side, nodes) {
  const regions = new Map();
  for (const node of nodes) regions.set(node.region, [...(regions.get(node.region) || []), node]);
  const named = [...regions].sort((a, b) => in_order(a[0], b[0]));
  each(side, named, ([region]) => region, ([region]) => make("div", { class: "region", role: "group", "aria-label": region || "Nodes" }, make("h3"), make("ul")),
    (box, [region, members]) => {
      const well = members.filter((node) => node.kind === "well").length;
      put(box.children[0], region ? `${region}${members.length > 1 ? ` · ${well} of ${members.length} healthy` : ""}` : "");
      box.children[0].hidden = !region;
      each(box.children[1], members.sort((a, b) => in_order(a.name, b.name)), (node) => node.id, make_node, put_node);
    });
}

function show_nodes() {
  const here = state.nodes.filter((node) => node.heard), away = state.nodes.filter((node) => !node.heard);
  $("nodes").classList.toggle("few", state.nodes.length <= FEW);
  $("nodes").classList.toggle("many", state.nodes.length > FEW);
  $("sides").classList.toggle("split", away.length > 0);
  $("cut").hidden = $("away").hidden = !away.length;
  put($("cut-text"), away.every((node) => node.state === "down") ? "down" : "partition");
  $("here").style.flexGrow = Math.max(here.length, state.nodes.length / 4); // each side as wide as its nodes need
  $("away").style.flexGrow = Math.max(away.length, state.nodes.length / 4);
  put($("hearing"), hearing());
  put($("sequencer"), state.byId.has(state.sequencer) && state.nodes.length > 1 ? `with the sequencer ${name_of(state.sequencer)}` : "");
  put_side($("here"), here);
  put_side($("away"), away);
  show_chosen();
}

// One sentence on who hears whom.
function hearing() {
  const pairs = deaf_pairs(), told = state.nodes.filter((node) => node.told && node.heard).length, heard = state.nodes.filter((node) => node.heard).length;
  if (state.nodes.length < 2) return "";
  if (pairs.length) return `${list(pairs.map(([a, b]) => `${a} cannot reach ${b}`))}. Select a node to see which nodes it reaches.`;
  if (told < heard - 1) return "Checking the links between the nodes.";
  return heard < state.nodes.length ? (heard > 1 ? `On this side, all ${heard} nodes reach each other.` : "") : "Each node reaches all others.";
}

function show_chosen() {
  const node = state.byId.get(chosen);
  $("about").hidden = !node;
  if (!node) return;
  const unheard = node.self ? state.nodes.filter((other) => !other.heard).map((other) => other.name) : (node.unheard || []).map(name_of);
  const facts = [["Node id", node.id], ["Version", version_of(node)], ["Gossip address", node.address], ["Region", node.region || "none"], ["State", condition(node)]];
  if (node.cluster_keys) facts.push(["Cluster keys", node.cluster_keys.replaceAll(",", ", ")]);
  if (node.port) facts.push(["Client port", node.port]);
  if (node.self || node.told) facts.push(["Reaches", unheard.length ? `all but ${list(unheard, 5)}` : "all others"]);
  if (node.lag_us) facts.push(["Round trip", time(node.lag_us / 1000)]);
  if (node.clock_offset_ms !== undefined) facts.push(["Clock", node.clock_offset_ms ? `${time(Math.abs(node.clock_offset_ms))} ${node.clock_offset_ms > 0 ? "ahead" : "behind"}` : "in sync"]);
  if (node.keys !== undefined)
    facts.push(["Keys", count(node.keys)], ["Memory", bytes(node.memory)], ["Clients", count(node.clients)], ["Requests per second", count(node.commands)], ["Conflicts", count(node.conflicts)]);
  if (node.leaves) facts.push(["Leaves", count(node.leaves)]);
  if (node.told && node.age_ms > 5000) facts.push(["Last report", `${time(node.age_ms)} ago`]);
  put_facts($("about"), facts);
  let link = $("about").querySelector("a");
  if (!node.http_port || node.self) return link && link.parentNode.remove();
  if (!link) $("about").append(make("p", {}, (link = make("a"))));
  link.href = page_of(node.address, node.http_port);
  put(link, `See the cluster as ${node.name} sees it`);
}

function put_facts(parent, facts) {
  const dl = parent.tagName === "DL" ? parent : parent.querySelector("dl") || parent.appendChild(make("dl"));
  each(dl, facts, ([name]) => name, ([name]) => make("div", {}, make("dt", {}, name), make("dd")), (row, [, value]) => put(row.children[1], value));
}

const name_of = (id) => (state.byId.has(id) ? state.byId.get(id).name : `a former node`);

/* ------------------------------------------------------------------ groups */

const SLOTS = 16384;
const total = (items, name) => items.reduce((sum, item) => sum + item[name], 0);
const fellows = () => (state.groups ? state.groups.all.flatMap((group) => group.nodes) : []);

// Adds to the nodes of all groups a name, how they are, and the address of their page.
function describe_fellows() {
  const views = new Map(state.groups.views.map((view) => [view.id, view])), all = fellows();
  const hosts = new Set(all.map((node) => host(node.address)));
  views.set(state.nodes[0].id, { leaves: state.nodes[0].leaves });
  for (const node of all) {
    const view = views.get(node.id) || {};
    node.name = node_name(node, hosts.size, all.length);
    node.kind = !node.heard ? "lost" : node.loaded ? "well" : "late";
    node.leaves = node.heard && view.leaves;
    node.page = node.heard && view.http_port ? page_of(node.address, view.http_port) : "";
    if (state.byId.has(node.id)) state.byId.get(node.id).name = node.name;
  }
}

function put_fellow(item, node) {
  put(item.firstElementChild, node.name + { well: node.leaves ? ` (${count_leaves(node.leaves)})` : "", late: " (loading)", lost: " (unreachable)" }[node.kind]);
  item.firstElementChild.className = node.kind;
}

const make_fellow = (node) => make("li", {}, node.page ? make("a", { href: node.page }) : make("span"));
const make_bar = () => make("div", { class: "bar", "aria-hidden": "true" });
const make_group = () => make("li", {}, make("div", {}, make("strong"), make("small")), make("div", {}, make_bar(), make("small")), make("small"),
  make("ul", { class: "fellows" }), make("p", { class: "waits" }));

function put_group(item, group, most) {
  const [title, slots, figures, nodes, waits] = item.children, bar = slots.children[0], changes = group.planned !== group.slots;
  put(title.children[0], group.name);
  put(title.children[1], group.state + (group.name === state.groups.own ? " · own" : ""));
  title.children[1].className = group.state === "down" ? "down" : "";
  bar.classList.toggle("planned", changes);
  bar.style.setProperty("--has", `${(100 * group.slots) / most}%`);
  bar.style.setProperty("--will", `${(100 * group.planned) / most}%`);
  put(slots.children[1], several(group.slots, "slot") + (changes ? `, ${count(group.planned)} planned` : ""));
  put(figures, group.state === "down" ? "" : `${short(group.keys)} ${group.keys === 1 ? "key" : "keys"} · ${bytes(group.memory)}`);
  each(nodes, group.nodes.sort((a, b) => in_order(a.name, b.name)), (node) => node.id + node.page, make_fellow, put_fellow);
  put(waits, `Its slots wait because ${group.waits_for}`);
  waits.hidden = !group.waits_for;
}

function show_moves() {
  const moves = new Map(), shards = state.groups.shards;
  const keyOf = (move) => `${move.from} ${move.to}`;
  for (const range of state.groups.moves) moves.set(keyOf(range), { ...range, slots: range.slots + (moves.get(keyOf(range)) || { slots: 0 }).slots });
  each($("moves"), [...moves.values()], keyOf, () => make("li", {}, make("span"), make_bar()), (item, move) => {
    put(item.children[0], `Moving ${several(move.slots, "slot")} from ${move.from} to ${move.to}: ${count(move.shards_done)} of ${several(shards, "shard")} done`);
    item.children[1].style.setProperty("--has", `${(100 * move.shards_done) / shards}%`);
  });
}

function show_groups() {
  const groups = state.groups;
  $("groups").hidden = !groups;
  put($("nodes-title"), groups ? `Nodes of group ${groups.own}` : "Nodes");
  if (!groups) return;
  const most = Math.max(1, ...groups.all.flatMap((group) => [group.slots, group.planned]));
  put($("group-count"), `with ${several(fellows().length, "node")} and about ${several(total(groups.all, "keys"), "key")}`);
  show_moves();
  each($("group-list"), groups.all.sort((a, b) => in_order(a.name, b.name)), (group) => group.name, make_group, (item, group) => put_group(item, group, most));
  put_facts($("group-traffic"), [
    ["Commands forwarded from here", count(groups.commands_forwarded)], ["Of these, failed", count(groups.commands_refused + groups.commands_unknown)],
    ["Run for other nodes", count(groups.commands_served)], ["Redirected (MOVED)", count(groups.commands_redirected)],
    ["Answered by hot copies", count(groups.hot_copy_hits)], ["Memory for hot copies", bytes(groups.hot_copy_bytes)]]);
}

// A verdict on groups whose keys this node cannot serve, or null.
function judge_slots() {
  const down = state.groups.all.filter((group) => group.state === "down" && (group.slots || group.planned)), slots = total(down, "slots");
  if (!state.groups.have_slots) return ["lost", "No group has slots yet", "Commands on keys fail. The log file says what the slots wait for."];
  if (!down.length) return null;
  return ["lost", `${down.length > 1 ? "The groups" : "The group"} ${list(down.map((group) => group.name))} ${down.length > 1 ? "are" : "is"} down`,
    slots ? `Commands on the keys of ${count(slots)} of the ${count(SLOTS)} slots fail here. Other keys are served.` : "Slots cannot move there meanwhile."];
}

// The verdict if this node's own group is well, as `own` says.
function judge_groups(own) {
  const all = state.groups.all, waiting = all.find((group) => group.waits_for), left = total(all, "to_give");
  const lost = fellows().filter((node) => !node.heard), empty = all.filter((group) => group.state === "empty");
  if (waiting) return ["late", `The slots of group ${waiting.name} cannot move`, `The migration will resume automatically. It waits because ${waiting.waits_for}.`];
  if (lost.length) return ["late", `${list(lost.map((node) => node.name))} ${lost.length > 1 ? "are" : "is"} unreachable`, "Other nodes serve all slots."];
  if (left) return ["well", `${several(left, "slot")} still ${left === 1 ? "has" : "have"} to move`, "All keys are served meanwhile."];
  if (all.length === 1) return own;
  if (empty.length) return ["well", `All slots are served, and ${list(empty.map((group) => group.name))} ${empty.length > 1 ? "have" : "has"} none`, "ANNEAL REBALANCE gives each group its share."];
  return ["well", `All ${all.length} groups serve their slots`, state.nodes.length > 1 ? `${own[1]} in group ${state.groups.own}.` : `This node is the only one of group ${state.groups.own}.`];
}

/* ------------------------------------------------------------------ voters */

const LAG_ENTRIES = 1000, SLOW_SYNC_MS = 500; // as in alerts.yml
// ANNEAL VOTER takes the id, which is all that is left of a node that was forgotten.
const voter_name = (voter) => (state.byId.get(voter.id) || fellows().find((node) => node.id === voter.id) || { name: voter.id }).name;
const has_leader = () => state.decided.voters.some((voter) => voter.role === "leader");

function majority() {
  const voting = state.decided.voters.filter((voter) => voter.votes), up = voting.filter((voter) => voter.up).length;
  if (!voting.length) return "This node knows no voters. The first election needs as many nodes with voter yes as the option voters says.";
  return `${up} of ${several(voting.length, "voter")} ${up === 1 ? "is" : "are"} up. Decided keys need ${Math.floor(voting.length / 2) + 1}.`;
}

function show_voters() {
  const decided = state.decided;
  $("decided").hidden = !decided;
  if (!decided) return;
  put($("decided-count"), `of ${several(decided.keys, "decided key")}, ${bytes(decided.memory)}`);
  put($("majority"), majority());
  $("voter-table").hidden = !decided.voters.length;
  // A node that has lost its disk is there twice: as a voter that is down, and as a spare.
  each($("voter-rows"), decided.voters, (voter) => voter.id + voter.votes + voter.up, () => make("tr", {}, make("td"), make("td"), make("td"), make("td")), (row, voter) => {
    [voter_name(voter), voter.role, voter.up ? "up" : "down", count(voter.lag)].forEach((text, i) => put(row.children[i], text));
    row.children[2].className = voter.up ? "" : "down";
  });
}

// A verdict on voters that have a leader, or null if they are well.
function judge_voters() {
  const voting = state.decided.voters.filter((voter) => voter.votes);
  const down = voting.filter((voter) => !voter.up), slow = voting.find((voter) => voter.lag > LAG_ENTRIES);
  if (down.length) return ["late", `${list(down.map(voter_name))} ${down.length > 1 ? "do" : "does"} not vote`, majority()];
  if (slow) return ["late", `The voter ${voter_name(slow)} is behind`, `It lacks ${several(slow.lag, "entry", "entries")} of the leader's Raft log.`];
  const syncing = voting.find((voter) => voter.sync_ms > SLOW_SYNC_MS), full = voting.find((voter) => voter.full);
  if (syncing) return ["late", `The voter ${voter_name(syncing)} has a slow disk`, `A sync of its Raft log has taken ${count(syncing.sync_ms)} ms.`];
  if (full) return ["late", `The voter ${voter_name(full)} is full`, "Writes to decided keys fail when no voter has room. Raise its maxmemory."];
  if (state.decided.options_differ) return ["late", "A voter has other options than this node", "decided-keys and decided-databases take effect when all voters have the same."];
  return null;
}

/* ----------------------------------------------------------------- verdict */

// Two nodes that this node hears, and that do not hear each other.
function deaf_pairs() {
  const pairs = [];
  for (const node of state.nodes)
    for (const id of node.unheard || []) {
      const other = state.byId.get(id);
      if (node.heard && other && other.heard && !other.self) pairs.push([node.name, other.name]);
    }
  return pairs;
}

// Names of whole regions where all nodes are meant, and of single nodes else.
function places(nodes) {
  const all = (region) => region && state.nodes.every((node) => node.region !== region || nodes.includes(node));
  return [...new Set(nodes.map((node) => (all(node.region) ? node.region : node.name)))].sort(in_order);
}

function judge() {
  const [self, ...others] = state.nodes, all = state.nodes.length;
  const lost = others.filter((node) => !node.heard), late = others.filter((node) => node.kind === "late"), pairs = deaf_pairs();
  const down = lost.filter((node) => node.state === "down"), most = Math.max(0, ...lost.map((node) => node.behind));
  const later = `Both sides keep serving. Their writes are merged when the partition heals${most ? `: ${several(most, "write")} from here so far` : ""}.`;
  const slowest = Math.max(0, ...others.map((node) => node.lag_us)) / 1000;
  const odd = others.filter((node) => node.differs), options = [...new Set(odd.flatMap((node) => node.differs.split(",")))];
  if (state.unfit) return ["lost", "This node is incompatible with its cluster", `It ${state.unfit}. Its clients get an error.`];
  if (state.first_copy) return ["late", "This node is in its initial sync", `It is not ready yet: ${state.first_copy}.`];
  if (state.loading) return ["late", "This node is loading its data", "Its clients get an error until that is done."];
  if (self.state === "refused") return ["lost", "The cluster is full, and refuses this node", "Its clients get an error until another node is stopped."];
  if (state.paused && others.length) return ["lost", "Gossip is paused on this node", `DEBUG GOSSIP PAUSE has stopped it. ${later}`];
  if (state.groups && judge_slots()) return judge_slots();
  if (state.decided && !has_leader()) return ["lost", "No Raft leader is reachable", `Commands on decided keys fail here, and other keys are served. ${majority()}`];
  if (lost.length && lost.length === others.length) return ["lost", all === 2 ? "The two nodes cannot reach each other" : `This node reaches none of the ${others.length} others`, later];
  if (down.length && down.length === lost.length) return ["lost", `${list(down.map((node) => node.name))} ${down.length > 1 ? "are" : "is"} down`, `No node reaches ${down.length > 1 ? "them" : "it"}. The ${several(all - lost.length, "other node")} keep serving, and will send the missed writes.`];
  if (lost.length) return ["lost", `The cluster is partitioned: ${list(places(lost))} ${places(lost).length > 1 ? "are" : "is"} unreachable here`, later];
  if (judge_regions()) return judge_regions();
  if (lacks()) return ["late", `This node is getting ${several(lacks(), "write")} that it missed`, "It serves clients meanwhile with what it has."];
  if (late.length) return ["late", `${list(late.map((node) => node.name))} ${late.length > 1 ? "are" : "is"} behind`, `${late.length > 1 ? "The slowest" : "It"} lacks ${several(Math.max(...late.map((node) => node.behind)), "write")}.`];
  if (pairs.length) return ["late", `${pairs[0][0]} cannot reach ${pairs[0][1]}`, `${pairs.length > 1 ? `Nor can ${pairs.length - 1} other pairs. ` : ""}Other nodes relay the writes.`];
  if (state.decided && judge_voters()) return judge_voters();
  if (odd.length) return ["late", `${list(odd.map((node) => node.name))} ${odd.length > 1 ? "have" : "has"} other options than this node`, `${list(options)} should be the same on all nodes. The log file has the values.`];
  if (state.missing_values && state.regions.length) return ["late", `This node has ${several(state.missing_values, "value")} left to fetch`, "A client that reads one of them waits for it, or gets a miss."];
  if (!others.length) return ["well", "This node is healthy, and has no peers", "Others join it with the option join."];
  if (others.every((node) => node.same)) return ["well", `All ${all} nodes have the same data`, "Every write has reached every node."];
  return ["well", `All ${all} nodes reach each other and keep up`, slowest ? `New writes are everywhere within ${time(slowest)}.` : "New writes are on their way."];
}

// The node's health conditions come first. The page's own verdict is quicker, and tells more about members and partitions.
function show_health(verdict) {
  const [first, ...more] = state.health;
  if (first && (first.critical || verdict[0] !== "lost")) show_verdict([first.critical ? "lost" : "late", first.headline, first.text], more);
  else show_verdict(verdict, state.health);
}

function show_verdict([kind, headline, detail], conditions = []) {
  each($("conditions"), conditions, (c) => c.name, () => make("p"), (item, c) => put(item, `${c.headline}. ${c.text}`));
  $("verdict").className = kind;
  put($("headline"), headline);
  put($("detail"), detail);
  document.title = `${{ well: "✓", late: "↻", lost: "!" }[kind]} anneal`;
}

/* ----------------------------------------------------------------- regions */

const region_name = (region) => region.name || "(no region)";

function judge_regions() {
  const slow = state.regions.filter((region) => region.behind_ms >= LATE_MS), most = Math.max(...slow.map((region) => region.behind_ms));
  return slow.length ? ["late", `This node is ${time(most)} behind ${list(slow.map(region_name))}`, "It serves clients meanwhile with what it has."] : null;
}

function show_regions() {
  $("far").hidden = !state.regions.length;
  put($("far-values"), state.missing_values ? `${several(state.missing_values, "value")} left to fetch` : "");
  each($("far-rows"), state.regions, region_name, () => make("tr", {}, make("td"), make("td"), make("td"), make("td")), (row, region) => {
    const rates = [region.received_bytes_per_second, region.sent_bytes_per_second].map((n) => `${bytes(n)}/s`);
    [region_name(region), region.behind_ms < 1000 ? "under 1 s" : time(region.behind_ms), ...rates].forEach((text, i) => put(row.children[i], text));
    row.children[1].className = region.behind_ms < LATE_MS ? "" : "down";
  });
}

/* ------------------------------------------------------------------ curves */

const rate = (name) => (now, before) => ((now[name] - before[name]) / (now.at_ms - before.at_ms)) * 1000;
function hit_ratio(now, before) {
  const hits = now.hits - before.hits, all = hits + now.misses - before.misses;
  return all > 0 ? (100 * hits) / all : null;
}
const ms = (us) => time(us / 1000);
const LINES = ["one", "two", "three"];
const CHARTS = [
  { title: "Requests per second", lines: [rate("commands")], show: short },
  { title: "Hit ratio", lines: [hit_ratio], show: percent, top: 100 },
  { title: "Command latency", names: ["p50", "p99"], lines: [(now) => now.p50_us || null, (now) => now.p99_us || null], show: ms },
  { title: "Memory for data", lines: [(now) => now.memory], show: bytes },
];

// A round number above the greatest value: 1, 2 or 5 with zeros.
function ceiling(most) {
  const unit = 10 ** Math.floor(Math.log10(most || 1));
  return [1, 2, 5, 10].map((n) => n * unit).find((n) => n >= most) || most;
}

function line(values, from, top) {
  let path = "", down = false;
  for (const [at, value] of values) {
    const point = value !== null && `${(((at - from) / CURVES_MS) * 300).toFixed(1)} ${(98 - (value / top) * 94).toFixed(1)}`;
    if (point) path += `${down ? "" : `M${point}`}L${point}`; // a single point is a dot
    down = value !== null;
  }
  return path;
}

function make_chart(chart) {
  const paths = chart.lines.map((_, i) => make("path", { class: LINES[i] }));
  const values = chart.lines.flatMap((_, i) => [make("b", { class: LINES[i] }), make("span", {}, (chart.names || [""])[i])]);
  return make("figure", {}, make("figcaption", {}, chart.title, make("p", {}, ...values)), make("div", { class: "top", "aria-hidden": "true" }),
    make("svg", { viewBox: "0 0 300 100", preserveAspectRatio: "none", role: "img" }, ...paths),
    make("div", { class: "axis", "aria-hidden": "true" }, make("span", {}, "5 min ago"), make("span", {}, "now")));
}

function put_chart(figure, chart) {
  const [caption, highest, svg] = figure.children, end = samples[samples.length - 1];
  const lines = chart.lines.map((of) => samples.slice(1).map((now, i) => [now.at_ms, of(now, samples[i])]));
  const known = lines.flat().map(([, value]) => value).filter((value) => value !== null);
  const top = chart.top || ceiling(Math.max(0, ...known));
  const last = lines.map((values) => (values.length ? values[values.length - 1][1] : null));
  const said = last.map((value) => (value === null ? "–" : chart.show(value)));
  lines.forEach((values, i) => svg.children[i].setAttribute("d", line(values, end.at_ms - CURVES_MS, top)));
  caption.querySelectorAll("b").forEach((value, i) => put(value, said[i]));
  put(highest, chart.show(top));
  const range = known.length ? `, between ${chart.show(Math.min(...known))} and ${chart.show(Math.max(...known))} in the last 5 minutes` : "";
  svg.setAttribute("aria-label", `${chart.title}: ${said.map((value, i) => `${(chart.names || [])[i] || "now"} ${value}`).join(", ")}${range}`);
}

const show_curves = () => samples.length && each($("charts"), CHARTS, (chart) => chart.title, make_chart, put_chart);

/* --------------------------------------------------------------------- SSD */

const memory_hits = (now, before) => Math.max(0, rate("hits")(now, before) - rate("ssd_hits")(now, before));
const mean_read_us = (now, before) => (now.ssd_reads > before.ssd_reads ? (now.ssd_read_us - before.ssd_read_us) / (now.ssd_reads - before.ssd_reads) : null);
const SSD_CHARTS = [
  { title: "Hits per second", names: ["in memory", "on the SSD", "from peers"], lines: [memory_hits, rate("ssd_hits"), rate("fetched")], show: short },
  { title: "Read latency", names: ["mean", "p99"], lines: [mean_read_us, (now) => now.ssd_p99_us || null], show: ms },
  { title: "Traffic per second", names: ["written", "read"], lines: [rate("ssd_written_bytes"), rate("ssd_read_bytes")], show: bytes },
  { title: "Files", names: ["used", "live"], lines: [(now) => now.ssd_used_bytes, (now) => now.ssd_live_bytes], show: bytes },
];

function show_ssd() {
  const ssd = state.ssd;
  $("ssd").hidden = !ssd;
  if (!ssd) return;
  put($("ssd-count"), `of this node, with ${several(ssd.keys, "key")}`);
  if (samples.length) each($("ssd-charts"), SSD_CHARTS, (chart) => chart.title, make_chart, put_chart);
  put_facts($("ssd-list"), [
    ["State", ssd.state], ["Files", `${bytes(ssd.used_bytes)} of ${bytes(ssd.limit_bytes)}`], ["Memory for these keys", bytes(ssd.index_bytes)],
    ["Moved to the files", bytes(ssd.moved_bytes)], ["Written, with compaction", bytes(ssd.written_bytes)], ["Keys evicted", count(ssd.evicted_keys)],
    ["Damaged records", count(ssd.damaged)], ["Writes that failed", count(ssd.write_errors)],
  ]);
}

/* ------------------------------------------------------------------ leaves */

const LEAF_ROWS = 20;
const count_leaves = (n) => several(n, "leaf", "leaves");
const is_stale = (leaf) => leaf.stale_ms >= LATE_MS;
const leaf_ratio = (leaf) => (leaf.hits + leaf.misses ? percent((100 * leaf.hits) / (leaf.hits + leaf.misses)) : "–");
const make_leaf = () => make("tr", {}, make("td", {}, make("bdi"), " ", make("small")), ...Array.from({ length: 6 }, () => make("td")));

function put_leaf(row, leaf) {
  const [name, ...cells] = row.children;
  put(name.children[0], leaf.name);
  put(name.children[1], `${leaf.user} at ${leaf.address}`);
  [time(leaf.stale_ms || 1), short(leaf.hits), leaf_ratio(leaf), short(leaf.copies), bytes(leaf.sent_bytes), bytes(leaf.received_bytes)]
    .forEach((text, i) => put(cells[i], text));
  cells[0].className = is_stale(leaf) ? "down" : "";
}

// On a member. Stale leaves come first, and the others keep their places.
function show_leaves() {
  const all = state.leaves || [], wanted = $("leaf-filter").value.trim().toLowerCase(), stale = all.filter(is_stale).length;
  const found = all.filter((leaf) => `${leaf.name} ${leaf.address} ${leaf.user}`.toLowerCase().includes(wanted));
  const shown = found.sort((a, b) => is_stale(b) - is_stale(a) || in_order(a.name, b.name)).slice(0, LEAF_ROWS);
  $("leaves").hidden = !all.length;
  $("leaf-filter").hidden = all.length <= LEAF_ROWS && !wanted;
  put($("leaf-count"), `${count(all.length)} on this node${stale ? `, ${count(stale)} stale` : ""} · ${short(total(all, "hits"))} hits · `
    + `${bytes(total(all, "sent_bytes"))} sent`);
  each($("leaf-rows"), shown, (leaf) => shown.indexOf(leaf), make_leaf, put_leaf);
  put($("leaf-more"), !found.length ? "No leaf matches." : found.length > shown.length ? `${count(found.length - shown.length)} more. Search to see them.` : "");
}

const LEAF_CHARTS = [
  { title: "Reads per second", names: ["hits", "misses"], lines: [rate("hits"), rate("misses")], show: short },
  { title: "Staleness", lines: [(now) => now.stale_ms], show: time },
  { title: "Traffic per second", names: ["in", "out"], lines: [rate("upstream_received"), rate("upstream_sent")], show: bytes },
  { title: "Copies", lines: [(now) => now.copies], show: short },
];

function judge_leaf() {
  const leaf = state.leaf, limited = "It serves its copies as long as leaf-stale-ms allows.", why = leaf.error ? ` Last error: ${leaf.error}` : "";
  if (!leaf.online) return ["lost", "This leaf is offline", `${limited} Other reads, and writes, get an error.${why}`];
  if (is_stale(leaf)) return ["late", `This leaf is ${time(leaf.stale_ms)} behind its upstream`, limited];
  if (leaf.suspect_copies) return ["late", `This leaf is revalidating ${several(leaf.suspect_copies, "copy", "copies")}`, "It keeps those that have not changed."];
  return ["well", `This leaf is connected to ${leaf.upstream}`, "It answers reads from its copies, and forwards writes."];
}

// On a leaf, which knows no members and has no conflicts.
function show_leaf() {
  const leaf = state.leaf;
  $("leaf").hidden = !leaf;
  $("nodes").hidden = $("conflicts").hidden = document.querySelector(".skip").hidden = Boolean(leaf);
  if (!leaf) return;
  if (samples.length) each($("leaf-charts"), LEAF_CHARTS, (chart) => chart.title, make_chart, put_chart);
  put_facts($("leaf-list"), [
    ["Round trip", leaf.online ? ms(leaf.round_trip_us) : "–"], ["Hits", count(leaf.hits)], ["Of these, stale", count(leaf.stale_hits)],
    ["Misses", count(leaf.misses)], ["Of these, refused", count(leaf.refusals)], ["Invalidations", count(leaf.invalidations)],
    ["Evictions", count(leaf.evictions)]]);
}

/* ---------------------------------------------------- keys, conflicts, storage */

function show_hot() {
  const most = Math.max(1, ...state.hot.map((key) => key.reads + key.writes));
  $("hot-table").hidden = !state.hot.length;
  $("hot-none").hidden = state.hot.length > 0;
  each($("hot-rows"), state.hot, in_database, () => make("tr", {}, make("td", { class: "key" }), make("td"), make("td")), (row, key) => {
    put(row.children[0], in_database(key));
    row.children[0].style.setProperty("--share", `${(100 * (key.reads + key.writes)) / most}%`);
    put(row.children[1], short(key.reads));
    put(row.children[2], short(key.writes));
  });
}

function make_conflict(conflict) {
  const values = conflict.values.map((value, i) => {
    const ago = make("small");
    ago.dataset.writer = value.node;
    return make("li", i ? {} : { class: "read" }, make("code", {}, value.value || "(empty)"), ago);
  });
  const field = conflict.field ? [conflict.type === "zset" ? ", member " : ", field ", make("code", {}, conflict.field)] : [];
  return make("li", {}, make("p", {}, make("code", {}, in_database(conflict)), ...field, make("small")), make("ul", { class: "values" }, ...values));
}

function put_conflict(item, conflict) {
  const more = conflict.count - conflict.values.length, sum = conflict.shown !== conflict.values[0].value;
  put(item.querySelector("p > small"), `${sum ? ` reads ${conflict.shown}` : ""}${more > 0 ? ` and ${more} older values` : ""}`);
  item.querySelectorAll(".values small").forEach((small, i) => {
    const ago = time(Math.max(1000, state.now_ms - conflict.values[i].written_ms));
    put(small, `${name_of(small.dataset.writer)}, ${ago} ago${i ? "" : " · wins"}`);
  });
}

function show_conflicts() {
  const total = state.nodes[0].conflicts;
  put($("conflict-count"), total ? `${count(total)} since this node started` : "none since this node started");
  each($("conflict-list"), state.conflicts, (conflict) => conflict.number, make_conflict, put_conflict);
}

// A finding's first sentence names its keys, and the rest is advice. Findings with the same lines, or else the same advice, become one.
function merge_findings(findings) {
  const groups = new Map();
  for (const finding of findings) {
    const [subject, ...advice] = finding.text.split(/(?<=\.) /), key = finding.lines || advice.join(" ") || subject;
    const group = groups.get(key) || { key, lines: finding.lines, subjects: [], advice: [] };
    group.subjects.push(subject);
    group.advice = [...group.advice.filter((sentence) => !advice.includes(sentence)), ...advice];
    groups.set(key, group);
  }
  return [...groups.values()];
}

function show_findings() {
  $("doctor").hidden = !state.finding_count;
  if (!state.finding_count) return;
  const merged = merge_findings(state.findings);
  put($("finding-count"), `${several(merged.length || state.finding_count, "finding")} of ANNEAL DOCTOR${merged.length ? "" : ", which your user may not run"}`);
  each($("finding-list"), merged, (finding) => finding.key, () => make("li", {}, make("p"), make("code")), (item, finding) => {
    put(item.children[0], [...finding.subjects, ...finding.advice].join(" "));
    put(item.children[1], finding.lines);
  });
}

function show_slow() {
  const entries = state.slow || [];
  put($("slow-none"), !state.slow ? "Your user needs +slowlog|get to see it." : entries.length ? "" : "No command has been slow.");
  each($("slow-list"), entries, (entry) => entry.id, (entry) => make("li", {}, make("code", {}, entry.command), make("small")), (item, entry) =>
    put(item.children[1], `${time(entry.took_us / 1000)} · ${time(Math.max(1000, state.now_ms - entry.at_ms))} ago · ${entry.client}`));
}

// The summary of ANNEAL KEY, and its lines of name=value fields.
function show_lookup([summary, ...lines]) {
  put($("lookup-summary"), summary);
  $("lookup-nodes").replaceChildren(...lines.map((line) => {
    const fields = line.split(" ").map((field) => field.split(/=(.*)/s, 2)), { node, address } = Object.fromEntries(fields);
    const item = make("li", {}, make("strong", {}, address || "This leaf"), address ? make("small", {}, ` ${node}`) : "");
    put_facts(item, fields.filter(([name]) => name !== "node" && name !== "address"));
    return item;
  }));
}

let lookups = 0;
async function look_up(event) {
  event.preventDefault();
  const number = ++lookups, path = `key.json?name=${encodeURIComponent($("lookup-key").value)}&database=${$("lookup-database").valueAsNumber}`;
  try {
    for (let status = 202; status === 202; await new Promise((done) => setTimeout(done, 100))) {
      const answer = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(5000) });
      const texts = answer.headers.get("Content-Type") === "application/json" ? await answer.json() : [await answer.text()];
      if (number !== lookups) return;
      show_lookup(texts);
      status = answer.status;
    }
  } catch (error) {
    show_lookup(["This node has not answered. The key's name may be too long for an address: use ANNEAL KEY."]);
  }
}

function show_storage() {
  const facts = [["Data", bytes(state.nodes[0].memory)], ["Clients' requests and replies", bytes(state.buffers)], ["Whole process", bytes(state.rss)]];
  if (state.leaf) return put_facts($("store-list"), [...facts, ["Limit for copies", bytes(state.leaf.memory_limit)]]);
  facts.push(["Write-ahead log", !state.log ? "off" : state.log_well ? bytes(state.log_bytes) : "cannot be written"]);
  facts.push(["Object store", state.store ? `${state.store}, ${state.store_behind_ms ? `${time(state.store_behind_ms)} behind` : "up to date"}` : "off"]);
  if (state.store_error) facts.push(["Last failure of the store", state.store_error]);
  put_facts($("store-list"), facts);
}

/* ------------------------------------------------------------------- asking */

async function ask(path) {
  const answer = await fetch(path, { cache: "no-store", signal: AbortSignal.timeout(5000) });
  if (!answer.ok) throw new Error(answer.status);
  return answer.json();
}

function add_samples(history) {
  fields = history.fields;
  const fresh = history.samples.map((values) => Object.fromEntries(values.map((value, i) => [fields[i], value])));
  if (samples.length && fresh.length && fresh[0].commands < samples[samples.length - 1].commands) samples = []; // the node started again
  samples = [...samples, ...fresh].slice(-CURVES_MS / 1000 - 1);
}

function show() {
  describe();
  const verdict = state.leaf ? judge_leaf() : judge();
  show_health(state.groups && verdict[0] === "well" ? judge_groups(verdict) : verdict);
  show_findings();
  show_groups();
  show_nodes();
  show_leaves();
  show_leaf();
  show_regions();
  show_voters();
  show_curves();
  show_ssd();
  show_hot();
  show_conflicts();
  show_slow();
  show_storage();
  put($("cluster"), state.cluster ? `· cluster ${state.cluster}` : "");
  put($("who"), state.leaf ? `leaf on port ${state.nodes[0].port}` : `as ${state.nodes[0].name} sees it`);
  put($("clock"), `version ${state.nodes[0].version}, up for ${time(state.uptime_ms)}`);
}

async function tick() {
  try {
    const since = samples.length ? `?since=${samples[samples.length - 1].at_ms}` : "";
    const [now, history] = await Promise.all([ask("state.json"), ask(`history.json${since}`)]);
    if (state && now.uptime_ms < state.uptime_ms) return location.reload(); // another process, perhaps of another version
    state = now;
    answeredAt = Date.now();
    add_samples(history);
    show();
  } catch (error) {
    const silent = answeredAt ? ` It last did ${time(Date.now() - answeredAt)} ago.` : "";
    show_verdict(["lost", "This node does not answer", `It may have been stopped.${silent}`]);
  }
}

async function watch() {
  for (;;) {
    if (!document.hidden) await tick();
    await new Promise((done) => setTimeout(done, ASK_MS));
  }
}

$("lookup-form").addEventListener("submit", look_up);
$("leaf-filter").addEventListener("input", show_leaves);
document.addEventListener("visibilitychange", () => document.hidden || tick());
watch();
