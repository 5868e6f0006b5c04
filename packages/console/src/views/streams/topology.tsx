import type { StoredTopology } from '@relevo/domain/stream-topology';
import type { VNode } from 'preact';
import { consoleUrlPathOf } from '../../lib/router.ts';
import { totalLagOf, lagCountText, type GroupLag } from '../groups/lag.tsx';
import {
  TOPOLOGY_BOX_SIZE,
  layOutTopology,
  topologyBoxTop,
  type TopologyBox,
} from './topology-layout.ts';

type Partitions = GroupLag['partitions'];

export function Topology({
  topology,
  partitions,
}: {
  topology: StoredTopology;
  partitions: Partitions;
}): VNode {
  const { boxes, edges, left, width, height } = layOutTopology(topology);
  return (
    <section class="card topology" aria-label="Topology">
      <svg width={width} height={height} viewBox={`${left} 0 ${width} ${height}`}>
        <marker id="arrow" markerWidth="6" markerHeight="5" refX="3" refY="5">
          <polygon points="0,0 6,0 3,5" />
        </marker>
        {edges.map((edge) => (
          <path d={edge} marker-end="url(#arrow)" />
        ))}
        {boxes.map((box) => (
          <foreignObject
            x={box.x - TOPOLOGY_BOX_SIZE.width / 2}
            y={topologyBoxTop(box)}
            {...TOPOLOGY_BOX_SIZE}
          >
            <Content box={box} partitions={partitions} />
          </foreignObject>
        ))}
      </svg>
    </section>
  );
}

function Content({
  box: { kind, name, detail },
  partitions,
}: {
  box: TopologyBox;
  partitions: Partitions;
}): VNode {
  if (kind === 'step' || kind === 'store') {
    return (
      <div class={`box ${kind}`}>
        <span title={name}>{name}</span>
        {detail && <small title={detail}>{detail}</small>}
      </div>
    );
  }
  const own = partitions.filter(({ topic }) => topic === name);
  const isRead = kind === 'input' || kind === 'repartition';
  const isStalled = isRead && own.some(({ stall }) => stall);
  return (
    <div class={`box topic ${isStalled ? 'stalled' : ''}`}>
      <a href={consoleUrlPathOf('topics', name)} title={name}>
        {name}
      </a>
      <small>
        {kind === 'late' ? 'late records' : kind}
        {isRead && <b>, lag {lagCountText(totalLagOf(own))}</b>}
        {isStalled && ', stalled'}
      </small>
    </div>
  );
}
