/**
 * Which broker the page talks to. It stays with one until that one fails, and then tries the next.
 * Leaving a broker ends all requests to it, so one late heartbeat also frees the streams that hang.
 */
export interface Line {
  readonly url: string;
  readonly left: AbortController;
}

let urls = [location.origin];
let line: Line = { url: location.origin, left: new AbortController() };

export const currentLine = (): Line => line;

export const brokerCount = (): number => urls.length;

/** Sets the brokers to fail over to. The page's origin stays: it may be a load balancer, and the only route. */
export function learnBrokers(known: readonly string[]): void {
  urls = [...new Set([location.origin, ...known])];
}

export function leave(failed: Line): void {
  if (failed !== line) return;
  const url = urls[(urls.indexOf(failed.url) + 1) % urls.length] ?? location.origin;
  line = { url, left: new AbortController() };
  failed.left.abort();
}
