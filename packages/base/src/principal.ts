import type { BrokerId } from './ids.ts';

/** Who a caller has proved to be. */
export type Principal =
  | { readonly kind: 'anonymous' }
  | { readonly kind: 'node'; readonly nodeId: BrokerId }
  | {
      readonly kind: 'user';
      readonly name: string;
      /** From the claim of a token. */
      readonly roles?: readonly string[];
      /** It has logged in with the password in the node's own file, and may do everything. */
      readonly isAdmin?: boolean;
    };

export const ANONYMOUS: Principal = { kind: 'anonymous' };
