// Asks again and again, for as long as somebody looks.
//
// Polling, not server-sent events: an EventSource cannot carry a token, a question without an answer is how a page learns that its
// node is gone, and one whose tab is hidden costs the node nothing. A second is as often as people can read.

const EVERY_MS = 1000;
const ANSWER_MAX_MS = 5000;

let round = 0;
let timer;
let watched;

/** From now on calls `ask`, and `told` or `failed` with what comes of it. */
export function watch(ask, told, failed) {
  watched = { ask, told, failed };
  look();
}

/** Looks at once: something else is wanted, or has been done. */
export async function look() {
  clearTimeout(timer);
  const mine = ++round;
  if (document.hidden || !watched) return;
  const { ask, told, failed } = watched;
  const began = performance.now();
  const tell = await ask(AbortSignal.timeout(ANSWER_MAX_MS)).then(
    (answer) => () => told(answer),
    (error) => () => failed(error),
  );
  if (mine !== round) return;
  // A node that is slow to answer has other things to do.
  timer = setTimeout(look, Math.max(EVERY_MS, performance.now() - began));
  tell();
}

/** Asks nothing more until somebody calls `look`: without that the answer stays the same. */
export function rest() {
  clearTimeout(timer);
}

document.addEventListener("visibilitychange", look);
addEventListener("clusterchange", look);
