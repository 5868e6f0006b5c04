/** Reports the nodes that say that they are overloaded. */
import { printable } from '@relevo/base/printable';
import { knownNodes, type Facts } from './facts.ts';
import { trouble, type Finding } from './findings.ts';

export const judgeLoad = (facts: Facts): Finding[] =>
  knownNodes(facts).flatMap(({ node }) =>
    node.overloads.map(({ problem, advice }) =>
      trouble('warn', 'load', `node ${node.nodeId}`, {
        found: printable(problem),
        change: printable(advice),
      }),
    ),
  );
