/** The signed-in account. Pages use it to omit the actions that the controller would deny. */
import { signal } from '@preact/signals';
import type { OutputOf } from '../../src/client/client.ts';

/** Null until the session has been loaded. */
export const identity = signal<OutputOf<'GET /session'> | null>(null);

export const isAdmin = (): boolean => identity.value?.role === 'admin';

export const maySubmit = (): boolean => isAdmin() || identity.value?.role === 'submitter';

/** Corresponds to the `*.manage` rules of the access table. */
export const mayManage = ({ owner }: { readonly owner: string }): boolean =>
  isAdmin() || (maySubmit() && identity.value?.actor === owner);
