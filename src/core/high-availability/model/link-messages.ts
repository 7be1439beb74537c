/** Control link messages for adding controllers. */

import { ControllerAddress } from '../../../domain/cluster/join-messages.ts';
import { nullable, Type, type Wire } from '../../../lib/schema.ts';
import { defineMessages, text } from '../../../platform/link/model/define-messages.ts';

const Requirements = Type.Object({
  /** The leader's version of Muster. */
  version: text(64),
  /** The leader's minor version of etcd, such as `3.4`. Null if the store is in PostgreSQL. */
  etcd_version: nullable(text(16)),
});
/** What a node must match in order to become a controller. */
export type ControllerRequirements = Wire<typeof Requirements>;

/** The messages by type. */
export const controllerMessages = defineMessages({
  /** Checks that the node can be a controller. The response has the addresses that it would use. */
  controller_check: { data: Requirements.properties, response: ControllerAddress },
});
