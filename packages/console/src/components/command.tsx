/** Commands that the console prints. They name the connection, because without one they would act on the default cluster. */
import { CLUSTER_COMMAND_PATTERN } from '@relevo/base/cluster-commands';
import { toChildArray, type VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { SessionContext } from '../api/rights.ts';
import type { ChildrenProps } from './props.ts';

const COMMAND = new RegExp(String.raw`\b${CLUSTER_COMMAND_PATTERN}\b`, 'g');

/** Shows text, such as a broker's advice, and adds the connection to each command in it. */
export function TextWithCliConnection({ children }: ChildrenProps): VNode {
  const options = useContext(SessionContext)?.commandOptions;
  const complete = (text: string): string =>
    options === undefined ? text : text.replace(COMMAND, (words) => `${words} ${options}`);
  return (
    <>{toChildArray(children).map((part) => (typeof part === 'string' ? complete(part) : part))}</>
  );
}

/** Shows a command, or any other code. */
export function CommandSnippet({ children }: ChildrenProps): VNode {
  return (
    <code>
      <TextWithCliConnection>{children}</TextWithCliConnection>
    </code>
  );
}
