/** Emits schema warnings as Node.js process warnings, because `defineTopic` has no client, and so no logger. */
import type { RecordKeyOrValuePart } from '@relevo/schema/framing';
import { schemaFindingText } from '@relevo/schema/schema';
import type { SchemaFinding } from '@relevo/schema/schema';

// oxlint-disable-next-line no-restricted-globals -- A warning reads nothing from the environment.
const emitWarning = (text: string): void => process.emitWarning(text, 'RelevoWarning');

/** Returns a function that emits schema warnings for a topic's key or value, and skips repeated messages. */
export function schemaWarnerOf(
  topic: string,
  part: RecordKeyOrValuePart,
): (finding: SchemaFinding) => void {
  const reported = new Set<string>();
  return (finding) => {
    if (reported.has(finding.message)) return;
    reported.add(finding.message);
    emitWarning(`the ${part} of topic "${topic}": ${schemaFindingText(finding)}`);
  };
}
