import type { VNode } from 'preact';

const PATHS = {
  logo: 'M5 7h8M8 12h8M11 17h8',
  cluster: 'M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z',
  topics: 'm12 3 9 5-9 5-9-5zM3 12.5l9 5 9-5M3 17l9 5 9-5',
  registry: 'M9 4C3 4 9 12 3 12c6 0 0 8 6 8M15 4c6 0 0 8 6 8-6 0 0 8-6 8',
  groups: 'M9 4a3.5 3.5 0 1 0 .01 0M2 20c0-7 14-7 14 0M16 4c4 1 4 6 0 7M19 15c2 1 3 3 3 5',
  queues: 'M3 13 6 5h12l3 8v6H3zM3 13h5l2 3h4l2-3h5',
  streams: 'M3 6h3c5 0 3 6 8 6h7M3 18h3c5 0 3-6 8-6M17 8l4 4-4 4',
  pipelines: 'M3 8h14M13 4l4 4-4 4M21 16H7M11 12l-4 4 4 4',
  transactions: 'M7 4H4v16h3M17 4h3v16h-3M8.5 12l2.5 2.5 4.5-5',
  mqtt: 'M5 4a15 15 0 0 1 15 15M5 10a9 9 0 0 1 9 9M5 16a3 3 0 0 1 3 3',
  operations: 'M4 7h10M18 7h2M14 4v6M4 17h2M10 17h10M10 14v6',
  security: 'm12 3 8 3v6c0 4-3 7-8 9-5-2-8-5-8-9V6zM9 12l2 2 4-4',
  theme: 'M20 14A8 8 0 1 1 10 4a7 7 0 0 0 10 10',
  leave: 'M10 4H5v16h5M10 12h10M16 8l4 4-4 4',
};

export function Icon({ name }: { name: keyof typeof PATHS }): VNode {
  return (
    <svg class={`icon icon-${name}`} viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
