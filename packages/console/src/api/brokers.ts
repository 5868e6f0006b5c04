/**
 * Chooses the broker that the console sends requests to, and switches to the next when it fails.
 * Switching aborts all open requests to the failed broker, including event streams that hang.
 */
export interface BrokerTarget {
  readonly url: string;
  readonly left: AbortController;
}

let urls = [location.origin];
let line: BrokerTarget = { url: location.origin, left: new AbortController() };

export const currentBroker = (): BrokerTarget => line;

export const brokerCount = (): number => urls.length;

/** Sets the broker URLs to fail over to. The page's own origin is kept, as it may be the only reachable URL. */
export function setBrokerUrls(known: readonly string[]): void {
  urls = [...new Set([location.origin, ...known])];
}

export function switchToNextBroker(failed: BrokerTarget): void {
  if (failed !== line) return;
  const url = urls[(urls.indexOf(failed.url) + 1) % urls.length] ?? location.origin;
  line = { url, left: new AbortController() };
  failed.left.abort();
}
