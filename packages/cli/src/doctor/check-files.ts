/** Names the data that other users of a node's machine can read, as earlier versions wrote it. */
import { posix } from 'node:path';
import { escapeControlCharacters } from '@relevo/base/printable';
import { quoteForShell } from '@relevo/base/shell-words';
import { nodesReachedByDoctor, type DoctorClusterFacts } from './facts.ts';
import { problemFinding, type DoctorFinding } from './findings.ts';

export const diagnoseOpenFiles = (facts: DoctorClusterFacts): DoctorFinding[] =>
  nodesReachedByDoctor(facts).flatMap(({ node }) =>
    node.openFiles.map((given) => {
      const path = escapeControlCharacters(given);
      return problemFinding('warn', 'files', `node ${node.nodeId}`, {
        found: `other users of its machine can read its data, such as ${path}`,
        change: `run this there, while the node goes on: chmod -R o= ${quoteForShell(posix.dirname(path))}`,
      });
    }),
  );
