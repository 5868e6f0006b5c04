/** Reports the nodes that say that they are overloaded. */
import { escapeControlCharacters } from '@relevo/base/printable';
import { nodesReachedByDoctor, type DoctorClusterFacts } from './facts.ts';
import { problemFinding, type DoctorFinding } from './findings.ts';

export const diagnoseBrokerLoad = (facts: DoctorClusterFacts): DoctorFinding[] =>
  nodesReachedByDoctor(facts).flatMap(({ node }) =>
    node.overloads.map(({ problem, advice }) =>
      problemFinding('warn', 'load', `node ${node.nodeId}`, {
        found: escapeControlCharacters(problem),
        change: escapeControlCharacters(advice),
      }),
    ),
  );
