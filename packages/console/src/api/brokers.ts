/**
 * Chooses the broker that the console sends requests to, and switches to the next when it fails.
 * Switching aborts all open requests to the failed broker, including event streams that hang.
 */
export interface ConsoleBrokerTarget {
  readonly url: string;
  readonly left: AbortController;
}

let urls = [location.origin];
let line: ConsoleBrokerTarget = { url: location.origin, left: new AbortController() };

export const currentBroker = (): ConsoleBrokerTarget => line;

export const brokerCount = (): number => urls.length;

/** Sets the broker URLs to fail over to. The page's own origin is kept, as it may be the only reachable URL. */
export function setBrokerUrls(known: readonly string[]): void {
  urls = [...new Set([location.origin, ...known])];
}

export function switchToNextBroker(failed: ConsoleBrokerTarget): void {
  if (failed !== line) return;
  const url = urls[(urls.indexOf(failed.url) + 1) % urls.length] ?? location.origin;
  line = { url, left: new AbortController() };
  failed.left.abort();
}
