import type { BrokerId } from './ids.ts';

/** Who a caller has proved to be. */
export type Principal =
  | { readonly kind: 'anonymous' }
  | { readonly kind: 'node'; readonly nodeId: BrokerId }
  | {
      readonly kind: 'user';
      readonly name: string;
      /** The roles from the claim in the user's token. */
      readonly roles?: readonly string[];
      /** Whether the user has logged in with the node's admin password, which grants all permissions. */
      readonly isAdmin?: boolean;
    };

export const ANONYMOUS_PRINCIPAL: Principal = { kind: 'anonymous' };
