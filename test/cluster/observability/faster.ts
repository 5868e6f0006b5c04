/**
 * Makes the files of deploy/observability run 15 times as fast. Every duration (scrape and
 * evaluation intervals, `for`, and ranges) is divided by 15, with a minimum of 1 s, so the
 * proportions stay the same. Nothing else changes.
 */
const FACTOR = 15;
const UNIT_SECONDS: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3600, d: 86_400 };

/** Like Grafana's $__rate_interval: four times the scrape interval. */
export const RATE_INTERVAL: string = faster('1m');

export function faster(duration: string): string {
  const [, count, unit = ''] = /^(\d+)([smhd])$/.exec(duration) ?? [];
  const seconds = Number(count) * (UNIT_SECONDS[unit] ?? NaN);
  if (!(seconds > 0))
    throw new Error(`"${duration}" is not a duration with one number and one unit`);
  return `${Math.max(1, Math.round(seconds / FACTOR))}s`;
}

/** Changes `for:` and the ranges and offsets in PromQL. */
export const fasterRules = (text: string): string =>
  text
    .replaceAll(/(?<=^ +for: )\S+$/gm, faster)
    .replaceAll(/(?<=\[| offset )\d+[smhd](?=[\])])/g, faster);

/** Also replaces the addresses in the compose network. */
export function fasterConfig(text: string, addresses: ReadonlyMap<string, string>): string {
  let changed = text.replaceAll(/(?<=_(?:interval|timeout): )\S+$/gm, faster);
  for (const [from, to] of addresses) {
    if (!changed.includes(from)) throw new Error(`prometheus.yml does not contain ${from}`);
    changed = changed.replaceAll(from, to);
  }
  return changed;
}
