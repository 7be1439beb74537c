/** Options for the role drop-down lists. */
import type { ApiRole } from '../../../src/client/client.ts';

/** User and API key roles, with descriptions. */
export const roleOptions: readonly (readonly [ApiRole, string])[] = [
  ['guest', 'guest: only sign in to services'],
  ['viewer', 'viewer: read-only access'],
  ['submitter', 'submitter: submit tasks and manage their own'],
  ['admin', 'admin: full access, and root on managed nodes'],
];
