export const TEMPLATE = '';

export function create(): never {
  throw new Error('PLACEHOLDER');
}
