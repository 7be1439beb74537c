/** Consents for the tests of inner operations. */

import { Removals, type Target } from './controller.ts';

/** Returns the consent of a registry in which nothing depends on the target. */
export const consentTo = (kind: Target['kind'], id: string) =>
  new Removals(() => []).consent([{ kind, id, name: id }]);
