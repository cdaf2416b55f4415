// Shows the state of the node that serves this page. Names and owners are set as text only, never as HTML.

const POLL_MS = 1000;
const TIMEOUT_MS = 3000;
/// The number of polls in a plot.
const POINTS = 60;

const at = (id) => document.getElementById(id);
const nodeName = (id) => `node ${id}`;

/// The last answer, and when it came.
let last = null;
let lastSeen = 0;
/// Rates and latencies between two polls.
const points = [];

/// The token stays in this tab, and is sent only to this node. Paths are relative, because a proxy may add a prefix.
async function request(path, options) {
  const token = sessionStorage.getItem("token");
  const headers = token ? { authorization: `Bearer ${token}` } : {};
  const response = await fetch(path, { signal: AbortSignal.timeout(TIMEOUT_MS), headers, ...options });
  const body = await response.json();
  if (response.ok) return body;
  const needsToken = /:(unauthorized|forbidden)$/.test(body.type);
  // The user may have entered another token meanwhile.
  if (needsToken && token === sessionStorage.getItem("token")) askForToken(token, options);
  throw Object.assign(new Error(body.detail ?? `status ${response.status}`), { needsToken });
}

function askForToken(refused, isControl) {
  const wanted = isControl ? "The controls need the token for administration." : "This node needs a token.";
  at("token-label").textContent = refused ? `The token was refused. ${wanted}` : wanted;
  if (!at("access").hidden) return;
  at("access").hidden = false;
  at("token").focus();
}

at("access").addEventListener("submit", (event) => {
  event.preventDefault();
  sessionStorage.setItem("token", at("token").value.trim());
  at("access").reset();
  at("access").hidden = true;
  poll();
});

async function poll() {
  try {
    const live = await request("v1/live");
    const now = performance.now();
    if (last) points.push(point(last, live, (now - lastSeen) / 1000));
    points.splice(0, points.length - POINTS);
    [last, lastSeen] = [live, now];
    show(live);
  } catch (error) {
    if (error.needsToken) at("state").hidden = at("alarm").hidden = true;
    else showGone(error);
  }
}

async function pollAlways() {
  for (;;) {
    // Nobody sees a hidden page.
    if (!document.hidden) await poll();
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
}

function show({ status, members, explanation, leases, faults, requests, version }) {
  document.title = `${nodeName(status.id)}: ${status.role}`;
  at("name").textContent = `Node ${status.id} of ${status.cluster}`;
  at("role").textContent = role(status);
  at("alarm").hidden = true;
  showVerdict(status);
  at("state").hidden = false;
  at("state").classList.remove("old");

  const cut = new Set(faults?.cut);
  list(at("members"), members.members, memberRow, (row, member) => {
    showMember(row, member, status, members.leader, cut, faults);
  });
  at("log").textContent =
    `The log of node ${status.id} ends at entry ${count(status.last)}: on disk up to ${count(status.durable)}, ` +
    `committed up to ${count(status.commit)}, applied up to ${count(status.applied)}.`;
  list(at("explanation"), explanation, () => [], (row, line) => { row.textContent = withNodeNames(line); });

  at("faults").hidden = !faults;
  at("isolate").disabled = members.members.length < 2;
  // With `disabled`, the button would lose the keyboard's focus when it is pressed.
  at("heal").ariaDisabled = !faults || (cut.size === 0 && Object.keys(faults.delay_ms).length === 0);

  list(at("leases"), leases, leaseRow, showLease);
  at("more-leases").textContent =
    status.leases === 0 ? "Nobody holds a lease."
    : status.leases > leases.length ? `and ${count(status.leases - leases.length)} more` : "";
  at("about").textContent = `quorate ${version}, keys: ${count(status.keys)}, counters: ${count(status.counters)}`;
  plots();
}

function showVerdict({ verdict: { failure_tolerance: tolerance, findings }, leader }) {
  at("tolerance").textContent = `Failure tolerance: ${tolerance ?? "unknown here"}`;
  at("tolerance-means").textContent =
    tolerance == null ? `The page of the leader, node ${leader}, shows how many voters may fail.`
    : tolerance === 0 ? "The cluster cannot afford the failure of a voter."
    : tolerance === 1 ? "Any one voter may fail." : `Any ${tolerance} voters may fail.`;
  at("attention").hidden = findings.length === 0;
  list(at("findings"), findings, () => [], (row, finding) => {
    const text = `${finding[0].toUpperCase()}${finding.slice(1)}.`;
    // Each change is read aloud.
    if (row.textContent !== text) row.textContent = text;
  });
}

/// Turns "n1 n3" into "node 1, node 3".
function withNodeNames(line) {
  return line.replace(/\b(n\d+) (?=n\d+\b)/g, "$1, ").replace(/\bn(\d+)/g, "node $1");
}

function role({ role, term, leader }) {
  if (role === "leader") return `Leads in term ${term}`;
  if (leader != null) return `Follows node ${leader} in term ${term}`;
  return role === "follower" ? `Knows no leader in term ${term}` : `Stands for election in term ${term}`;
}

function showGone(error) {
  const alarm = at("alarm");
  // It is read aloud, so it must not change with every poll.
  if (!alarm.hidden && at("state").classList.contains("old")) return;
  at("state").classList.add("old");
  if (last) {
    const since = new Date(Date.now() - (performance.now() - lastSeen)).toLocaleTimeString();
    const others = last.members.members.filter(({ id, http }) => id !== last.status.id && http);
    const links = others.flatMap(({ id, http }) => [" ", link(id, http)]);
    alarm.replaceChildren(`Node ${last.status.id} has not answered since ${since}. Below is its last state. `);
    if (links.length) alarm.append("Ask another one:", ...links);
  } else {
    alarm.textContent = `This node does not answer: ${error.message}`;
  }
  alarm.hidden = false;
}

function link(id, http) {
  const link = document.createElement("a");
  link.href = /^https?:/.test(http) ? `${http}/` : `http://${http}`;
  link.textContent = nodeName(id);
  return link;
}

/// Creates, updates and removes the rows of a list. Rows stay the same elements, so that a button keeps its focus.
function list(parent, items, create, update) {
  while (parent.children.length > items.length) parent.lastChild.remove();
  items.forEach((item, place) => {
    const row = parent.children[place] ?? parent.appendChild(document.createElement("li"));
    if (!row.hasChildNodes()) row.append(...create());
    update(row, item);
  });
}

function part(tag, className) {
  const part = document.createElement(tag);
  part.className = className;
  return part;
}

function memberRow() {
  const button = part("button", "link");
  button.type = "button";
  button.addEventListener("click", () => toggleLink(Number(button.dataset.node)));
  return [part("span", "name"), part("span", "role"), part("span", "state"), button];
}

function showMember(row, { id, role, read_replica: isReplica, http, progress }, status, leader, cut, faults) {
  const [name, kind, state, button] = row.children;
  const isHere = id === status.id;
  row.className = isHere ? "here" : "";
  if (name.textContent !== nodeName(id) || Boolean(name.querySelector("a")) !== Boolean(http && !isHere)) {
    name.replaceChildren(http && !isHere ? link(id, http) : nodeName(id));
  }
  kind.textContent = id === leader ? "leader" : isReplica ? "read replica" : role;
  state.textContent = cut.has(id) ? "this node has cut the link" : memberState(isHere, progress, leader, status.last);
  state.classList.toggle("cut", cut.has(id) || progress?.active === false);
  button.hidden = isHere || !faults;
  button.dataset.node = id;
  button.textContent = cut.has(id) ? "Heal link" : "Cut link";
  button.setAttribute("aria-label", `${button.textContent} to ${nodeName(id)}`);
}

/// Only the leader knows the logs of the others.
function memberState(isHere, progress, leader, last) {
  if (isHere) return `log up to entry ${count(last)}; serves this page`;
  if (!progress) return leader != null ? `only the leader, node ${leader}, knows its log` : "no answer";
  const behind = progress.behind ? `${count(progress.behind)} behind` : "up to date";
  const log = `log up to entry ${count(last - progress.behind)}, ${behind}`;
  return progress.active ? log : `does not answer; ${log}`;
}

function leaseRow() {
  // `bdi` keeps marks for the direction of text within the name.
  return [part("bdi", "name"), part("bdi", "owner"), part("span", "token"), part("span", "left")];
}

function showLease(row, { name, owner, token, remaining_ms }) {
  const [named, owned, tokened, left] = row.children;
  named.textContent = visible(name);
  owned.textContent = visible(owner);
  tokened.textContent = `token ${token}`;
  left.textContent = `${(remaining_ms / 1000).toFixed(1)} s left`;
}

/// Replaces characters that would hide or reorder others.
function visible(text) {
  return text.replace(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, "\ufffd");
}

/// Sends a fault.
async function act(path, body, done) {
  try {
    await request(path, { method: "PUT", body: JSON.stringify(body) });
    at("outcome").textContent = done;
  } catch (error) {
    at("outcome").textContent = `Refused: ${error.message}`;
  }
  await poll();
}

function toggleLink(id) {
  const { cut } = last.faults;
  const others = cut.filter((other) => other !== id);
  const isCut = others.length < cut.length;
  const faults = { ...last.faults, cut: isCut ? others : [...cut, id] };
  return act("v1/faults", faults, `The link to node ${id} is ${isCut ? "healed" : "cut"}.`);
}

at("isolate").addEventListener("click", () => {
  const ids = last.members.members.map(({ id }) => id);
  const cut = ids.filter((id) => id !== last.status.id);
  act("v1/faults", { ...last.faults, cut }, "All links of this node are cut.");
});
at("heal").addEventListener("click", () => act("v1/faults", {}, "All links of this node are healed."));
at("freeze").addEventListener("click", () => act("v1/faults/freeze", { seconds: 5 }, "This node stands still for 5 seconds."));

/// What happened between two polls. Latencies are in milliseconds.
function point(before, after, seconds) {
  const between = (kind) => after.requests[kind].map((count, place) => count - before.requests[kind][place]);
  const [reads, writes] = [between("reads"), between("writes")];
  const all = reads.map((count, place) => count + writes[place]);
  const bounds = after.requests.bounds_micros.map((micros) => micros / 1000);
  // A restarted node counts from zero.
  const rate = (counts) => Math.round(Math.max(0, sum(counts)) / seconds);
  return { reads: rate(reads), writes: rate(writes), half: quantile(all, bounds, 0.5), most: quantile(all, bounds, 0.99) };
}

const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

/// The upper bound of the bucket in which the quantile lies.
function quantile(counts, bounds, share) {
  let left = sum(counts) * share;
  if (left <= 0) return null;
  const place = counts.findIndex((count) => (left -= count) <= 0);
  return bounds[place] ?? bounds.at(-1);
}

function plots() {
  const now = points.at(-1);
  if (!now) return;
  for (const [kind, unit] of [["reads", ""], ["writes", ""], ["half", " ms"], ["most", " ms"]]) {
    at(kind).textContent = now[kind] === null ? "–" : `${count(now[kind])}${unit}`;
  }
  plot("rate", ["reads", "writes"], (top) => `${count(top)} per second`);
  plot("latency", ["half", "most"], (top) => `${top} ms`);
}

function plot(id, kinds, label) {
  const values = kinds.map((kind) => points.map((point) => point[kind]));
  const top = Math.max(1, ...values.flat());
  at(`${id}-top`).textContent = `top: ${label(top)}`;
  at(`${id}-plot`).replaceChildren(...values.map((line, second) => {
    const drawn = document.createElementNS("http://www.w3.org/2000/svg", "path");
    drawn.setAttribute("d", path(line, top));
    if (second) drawn.setAttribute("class", "second");
    return drawn;
  }));
}

/// A line that ends at the right border. It has gaps where there were no requests.
function path(values, top) {
  const command = (value, place) => {
    if (value === null) return "";
    const x = 300 - (values.length - 1 - place) * (300 / (POINTS - 1));
    const isOpen = place > 0 && values[place - 1] !== null;
    return `${isOpen ? "L" : "M"}${x.toFixed(1)} ${(86 - (80 * value) / top).toFixed(1)}`;
  };
  return values.map(command).join("");
}

function count(number) {
  return number.toLocaleString("en");
}

document.addEventListener("visibilitychange", () => { if (!document.hidden) poll(); });
pollAlways();
