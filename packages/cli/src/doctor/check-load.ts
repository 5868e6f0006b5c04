/** Reports the nodes that say that they are overloaded. */
import { escapeControlCharacters } from '@relevo/base/printable';
import { knownNodes, type ClusterFacts } from './facts.ts';
import { problemFinding, type DoctorFinding } from './findings.ts';

export const diagnoseBrokerLoad = (facts: ClusterFacts): DoctorFinding[] =>
  knownNodes(facts).flatMap(({ node }) =>
    node.overloads.map(({ problem, advice }) =>
      problemFinding('warn', 'load', `node ${node.nodeId}`, {
        found: escapeControlCharacters(problem),
        change: escapeControlCharacters(advice),
      }),
    ),
  );
