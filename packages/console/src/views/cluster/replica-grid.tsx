import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { formatCount } from '../../lib/format.ts';
import {
  replicaRoleAndLagText,
  replicaRoleOf,
  type ListedPartitionReplicas,
} from '../../lib/replicas.ts';
import { navigate, consoleUrlPathOf } from '../../lib/router.ts';
import { useObservableValue } from '../../lib/observable-value.ts';
import { themeColorOf, theme } from '../../lib/theme.ts';
import { useWidth } from '../../lib/use-width.ts';

const WANTED_HEIGHT = 150;
const PITCH_MIN = 3;
const PITCH_MAX = 20;

export interface Replica {
  readonly topic: string;
  readonly placement: ListedPartitionReplicas;
}

interface Props {
  readonly broker: number;
  readonly replicas: readonly Replica[];
  /** The highest replica count of any broker. It sets the square size, so that all brokers' grids match. */
  readonly most: number;
}

/** Draws a square for each replica of a broker. It uses a canvas, as thousands of elements would be slow. */
export function ReplicaGrid({ broker, replicas, most }: Props): VNode {
  const [box, width] = useWidth();
  const canvas = useRef<HTMLCanvasElement>(null);
  const [pointedAt, setPointedAt] = useState(-1);
  const pitch = Math.max(
    PITCH_MIN,
    Math.min(PITCH_MAX, Math.floor(Math.sqrt((width * WANTED_HEIGHT) / most))),
  );
  const columns = Math.floor(width / pitch);
  useEffect(() => {
    if (canvas.current !== null && columns > 0)
      draw(canvas.current, { broker, replicas, most }, { pitch, columns });
  }, [replicas, pitch, columns, useObservableValue(theme)]);

  const pointed = replicas[pointedAt];
  const leaders = replicas.filter(({ placement }) => placement.leader === broker).length;
  const behind = replicas.filter(({ placement }) => !placement.isr.includes(broker)).length;
  const summary = `Leads ${formatCount(leaders)} of ${formatCount(replicas.length)}${behind > 0 ? ` · ${formatCount(behind)} out of sync` : ''}`;
  return (
    <div ref={box}>
      <canvas
        ref={canvas}
        height={0}
        role="img"
        aria-label={summary}
        class={pointed && 'pointing'}
        onMouseMove={({ offsetX, offsetY }) =>
          setPointedAt(Math.floor(offsetY / pitch) * columns + Math.floor(offsetX / pitch))
        }
        onMouseLeave={() => setPointedAt(-1)}
        onClick={() => pointed && navigate(consoleUrlPathOf('topics', pointed.topic, 'partitions'))}
      />
      <p class="caption">
        {pointed
          ? `${pointed.topic} / ${pointed.placement.partition}: ${replicaRoleAndLagText(pointed.placement, broker)}`
          : summary}
      </p>
    </div>
  );
}

function draw(
  canvas: HTMLCanvasElement,
  { broker, replicas, most }: Props,
  { pitch, columns }: { pitch: number; columns: number },
): void {
  canvas.width = columns * pitch * devicePixelRatio;
  canvas.height = Math.ceil(most / columns) * pitch * devicePixelRatio;
  canvas.style.width = `${columns * pitch}px`;
  const context = canvas.getContext('2d');
  if (context === null) return;
  context.scale(devicePixelRatio, devicePixelRatio);
  const side = pitch - Math.round(pitch / 7);
  const roles = replicas.map(({ placement }) => replicaRoleOf(placement, broker));
  for (const role of new Set(roles)) {
    context.fillStyle = themeColorOf(role);
    context.beginPath();
    for (let at = roles.indexOf(role); at >= 0; at = roles.indexOf(role, at + 1)) {
      const [x, y] = [(at % columns) * pitch, Math.floor(at / columns) * pitch];
      if (side < 8) context.fillRect(x, y, side, side);
      else context.roundRect(x, y, side, side, side / 5);
    }
    context.fill();
  }
}
