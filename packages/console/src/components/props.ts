/** The props that many components share. */
import type { ComponentChildren } from 'preact';

export type Tone = 'plain' | 'info' | 'good' | 'warning' | 'bad';

export interface ChildrenProps {
  readonly children?: ComponentChildren;
}
