// Everything that the page changes: first it says what will happen, then it asks, then it says what has happened.

import { field, open } from "./dialog.js";
import { h, show } from "./elements.js";
import { ask, keepToken, name } from "./node.js";
import { millis, some } from "./words.js";

// There and back. A stream is redundant again within seconds of a move, or something is wrong.
const DRILL_MOVES = 2;
const REDUNDANT_MAX_MS = 60_000;
const ASK_EVERY_MS = 250;

export function pause(stream) {
  const content = stream.tasks.length > 0 ? h("p", {}, "The tasks stop, and continue from their offsets when you resume.") : h("p", {}, "The subscriptions and the producer are closed. ", h("b", {}, "Messages that the feed sends until you resume are lost."), " The connector stays assigned to its nodes.");
  const act = async () => {
    await ask(`../connectors/${name(stream.name)}/pause`, { method: "PUT" });
    return `${stream.name} is paused.`;
  };
  return open({ title: `Pause ${stream.name}?`, action: "Pause", content, act, danger: true });
}

export function resume(stream) {
  const content = h("p", {}, stream.tasks.length > 0 ? "The tasks continue from their offsets." : "The subscriptions reconnect, and messages are written from then on.");
  const act = async () => {
    await ask(`../connectors/${name(stream.name)}/resume`, { method: "PUT" });
    return `${stream.name} is resumed.`;
  };
  return open({ title: `Resume ${stream.name}?`, action: "Resume", content, act });
}

export function restart(stream) {
  const hasFailed = stream.state === "failed";
  const isRolled = !hasFailed && stream.redundancy !== "single";
  const ofFeed = isRolled ? "The subscriptions reconnect one at a time. The node refuses if that would lose messages." : "The subscriptions and the producer restart, and messages that the feed sends meanwhile are lost.";
  const content = [
    hasFailed && h("p", {}, "The connector has failed: ", h("b", {}, stream.message || "see the logs of its nodes"), "."),
    h("p", {}, stream.tasks.length > 0 ? "The tasks restart from their offsets." : ofFeed, hasFailed && " If the cause persists, the connector fails again."),
  ];
  const act = async () => {
    await ask(`../connectors/${name(stream.name)}/restart`, { method: "POST" });
    return `${stream.name} is restarting.`;
  };
  return open({ title: `Restart ${stream.name}?`, action: "Restart", content, act });
}

export function failover(stream) {
  const content = [
    h("p", {}, `The standby ${stream.standby} replaces ${stream.owner} as the owner. ${stream.owner} continues until the standby is ready. Streams that share the writer move, too.`),
    stream.at_risk && h("p", {}, h("b", {}, "The stream is at risk now"), `: ${stream.message || "wait until it is redundant, if you can"}.`),
  ];
  const act = async () => {
    const moved = await ask(`api/streams/${name(stream.name)}/failover`, { method: "POST" });
    const others = moved.also_moved ? `, and ${some(moved.also_moved, "other stream")} with it` : "";
    return `${stream.name} moved from ${moved.from} to ${moved.to} in ${millis(moved.duration_ms)}${others}.`;
  };
  return open({ title: `Move ${stream.name} to ${stream.standby}?`, action: "Fail over", content, act });
}

/** As `wsctl drill`. No move begins once the dialog is closed. */
export async function drill(stream) {
  const progress = h("p", { role: "status" });
  const content = [
    h("p", {}, "The stream fails over to its standby twice, each time after it has become redundant. No message should be lost. Streams that share the writer move, too."),
    progress,
  ];
  const closed = new AbortController();
  const act = async () => {
    const before = await gaps(stream);
    let longestMs = 0;
    await redundant(stream, undefined, closed.signal);
    for (let move = 1; move <= DRILL_MOVES; move++) {
      show(progress, `Move ${move} of ${DRILL_MOVES} …`);
      const moved = await ask(`api/streams/${name(stream.name)}/failover`, { method: "POST" });
      longestMs = Math.max(longestMs, moved.duration_ms);
      await redundant(stream, moved.to, closed.signal);
    }
    const told = `${stream.name} moved twice, the longer move took ${millis(longestMs)}`;
    if ((await gaps(stream)).some((gap) => !before.includes(gap))) throw new Error(`${told}. Messages may be missing: see the stream's gap event.`);
    return `${told}; no message was reported missing.`;
  };
  await open({ title: `Drill ${stream.name}?`, action: "Drill", content, act });
  closed.abort();
}

/** Whole, as text: nodes' clocks differ, so it is not the time that tells old from new. */
async function gaps(stream) {
  const { events } = await ask(`api/events?connector=${name(stream.name)}`);
  return events.filter((event) => event.kind === "gap").map((event) => JSON.stringify(event));
}

/** Waits until the stream can lose a node; under this owner, if one is given. */
async function redundant(stream, owner, signal) {
  const until = performance.now() + REDUNDANT_MAX_MS;
  while (performance.now() < until) {
    const { stream: now } = await ask(`api/streams/${name(stream.name)}`, { signal });
    if (now.state === "running" && now.standby && !now.at_risk && (!owner || now.owner === owner)) return;
    await new Promise((resolve) => setTimeout(resolve, ASK_EVERY_MS));
  }
  throw new Error(`${stream.name} did not become redundant in time, so the drill was stopped`);
}

export function drain(node, members) {
  const left = members.filter((member) => member.up && !member.draining && member.name !== node.name);
  const content = [
    h("p", {}, `The node owns ${some(node.owned, "stream")} and is the standby for ${count(node)}. Other nodes take them over before it releases them. It keeps running, but gets no new work until you undrain it.`),
    left.length < 2 && h("p", {}, h("b", {}, left.length ? `Only ${left[0].name} will accept work, so its streams will be at risk.` : "No other node accepts work, so the drain will be rejected.")),
  ];
  const act = async () => {
    const { moved } = await ask(`api/nodes/${name(node.name)}/drain`, { method: "POST" });
    return `${node.name} is drained: ${some(moved, "stream")} moved.`;
  };
  return open({ title: `Drain ${node.name}?`, action: "Drain", content, act, danger: left.length < 2 });
}

const count = (node) => some(node.standing_by, "other");

export function undrain(node) {
  const content = h("p", {}, "The node accepts work again. Streams that need a standby are assigned to it first; others move later, one at a time.");
  const act = async () => {
    await ask(`api/nodes/${name(node.name)}/undrain`, { method: "POST" });
    return `${node.name} accepts work again.`;
  };
  return open({ title: `Undrain ${node.name}?`, action: "Undrain", content, act });
}

/** Asks for a token until the node takes one. */
export async function enter(why) {
  if (document.querySelector("dialog")) return;
  const content = [
    h("p", {}, why),
    field("Token", "token", { type: "password", required: true }, "Kept only in this tab, until you close it. Create one with wsctl token create."),
  ];
  const act = async (form) => {
    keepToken(form.get("token").trim());
    try {
      await ask("api/status");
    } catch (error) {
      if (error.status === 401) keepToken(null);
      throw error;
    }
    return "Token accepted.";
  };
  await open({ title: "Authentication required", action: "Enter", content, act });
}
