/**
 * Lays out the diagram of a stream topology in rows, from top to bottom. Each box is centered below
 * its inputs as far as space allows. An edge gets its own slot in each row that it crosses, so it
 * never runs behind a box.
 */
import type { StoredTopology } from '@relevo/domain/stream-topology';
import { sum } from '../../lib/format.ts';

export const TOPOLOGY_BOX_SIZE = { width: 216, height: 44 } as const;
const GAP = 24;

interface Place {
  row: number;
  /** The horizontal position of the center. */
  x: number;
  readonly width: number;
  inputs: readonly Place[];
}

export interface TopologyBox extends Place {
  readonly kind: 'input' | 'repartition' | 'output' | 'late' | 'store' | 'step';
  readonly name: string;
  readonly detail?: string;
}

export interface TopologyLayout {
  readonly boxes: readonly TopologyBox[];
  /** The SVG path of each edge. */
  readonly edges: readonly string[];
  readonly left: number;
  readonly width: number;
  readonly height: number;
}

export const topologyBoxTop = ({ row }: Place): number =>
  GAP + row * (TOPOLOGY_BOX_SIZE.height + GAP);

export function layOutTopology(topology: StoredTopology): TopologyLayout {
  const boxes = boxesOf(topology);
  // Move each box down to the row just above the highest box that it feeds, to keep edges short.
  for (const box of boxes.toReversed()) {
    const users = boxes.filter(({ inputs }) => inputs.includes(box));
    if (users.length > 0) box.row = Math.min(...users.map(({ row }) => row)) - 1;
  }
  const rows: Place[][] = [];
  for (const box of boxes) {
    (rows[box.row] ??= []).push(box);
    box.inputs = box.inputs.map((input) => {
      let last = input;
      while (last.row < box.row - 1) {
        last = { row: last.row + 1, x: 0, width: 0, inputs: [last] };
        (rows[last.row] ??= []).push(last);
      }
      return last;
    });
  }
  rows.forEach(spread);
  const places = rows.flat();
  const left = places.reduce((least, { x, width }) => Math.min(least, x - width / 2), 0) - GAP;
  const right = places.reduce((most, { x, width }) => Math.max(most, x + width / 2), 0) + GAP;
  const edges = boxes.flatMap((box) => box.inputs.map((input) => pathOf(input, box)));
  return {
    boxes,
    edges,
    left,
    width: right - left,
    height: GAP + rows.length * (TOPOLOGY_BOX_SIZE.height + GAP),
  };
}

/** Converts a stream topology into diagram boxes, inputs first. Sources and sinks are drawn as their topics. */
function boxesOf({ steps, internalTopics }: StoredTopology): TopologyBox[] {
  const boxes: TopologyBox[] = [];
  const add = (box: Pick<TopologyBox, 'kind' | 'name' | 'detail' | 'inputs'>): TopologyBox => {
    const row = Math.max(0, ...box.inputs.map((input) => input.row + 1));
    const placed = { ...box, row, x: 0, width: TOPOLOGY_BOX_SIZE.width };
    boxes.push(placed);
    return placed;
  };
  const ofStep: TopologyBox[] = [];
  for (const { label, reads, writes, store, ...step } of steps) {
    const inputs = step.inputs.flatMap((input) => ofStep[input] ?? []);
    if (reads !== undefined) {
      const written = boxes.find(({ kind, name }) => kind === 'repartition' && name === reads);
      ofStep.push(written ?? add({ kind: 'input', name: reads, inputs }));
    } else if (store !== undefined) {
      ofStep.push(add({ kind: 'store', name: store, detail: label, inputs }));
      if (writes !== undefined) add({ kind: 'late', name: writes, inputs: ofStep.slice(-1) });
    } else if (writes !== undefined) {
      const kind = internalTopics.includes(writes) ? 'repartition' : 'output';
      ofStep.push(add({ kind, name: writes, inputs }));
    } else ofStep.push(add({ kind: 'step', name: label, inputs }));
  }
  return boxes;
}

/** Positions the items of one diagram row side by side, each as close as possible below its inputs. */
function spread(row: readonly Place[]): void {
  const wanted = ({ inputs }: Place): number => sum(inputs, ({ x }) => x) / inputs.length;
  const fed = row
    .filter(({ inputs }) => inputs.length > 0)
    .toSorted((a, b) => wanted(a) - wanted(b));
  let free = fed.length > 0 ? -Infinity : 0;
  for (const place of new Set([...fed, ...row])) {
    place.x = Math.max(free + place.width / 2, place.inputs.length > 0 ? wanted(place) : free);
    free = place.x + place.width / 2 + GAP;
  }
  const pushed = sum(fed, (place) => (place.x - wanted(place)) / fed.length);
  for (const place of row) place.x -= pushed;
}

function pathOf(from: Place, to: Place): string {
  const y = topologyBoxTop(from) + TOPOLOGY_BOX_SIZE.height;
  const [before] = from.width === 0 ? from.inputs : [];
  const start = before === undefined ? `M${from.x} ${y}` : `${pathOf(before, from)}V${y}`;
  return `${start}C${from.x} ${y + GAP * 0.7} ${to.x} ${y} ${to.x} ${y + GAP * 0.75}V${y + GAP}`;
}
