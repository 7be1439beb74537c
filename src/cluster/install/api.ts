/** API schema and endpoint for the Muster executables that a controller distributes. */

import { platforms } from '../../lib/executable.ts';
import { nullable, Type, type Wire } from '../../lib/schema.ts';
import { defineEndpoints, endpoint, namedObject, refTo } from '../../platform/http/api/endpoint.ts';
import { UpgradeStatus } from './model/link-messages.ts';

/** The single-file Muster executable for one platform. */
export const Executable = namedObject('Executable', {
  name: Type.String({ description: 'file name' }),
  version: Type.String(),
  sha256: nullable(
    Type.String({ description: 'null while the executable is being built; retry later' }),
  ),
  size_bytes: nullable(Type.Integer()),
});
export type ExecutableView = Wire<typeof Executable>;

export const PlatformField = Type.Enum([...platforms]);

const NodeName = Type.String({ minLength: 1, maxLength: 64, description: 'node name or id' });

export const programs = defineEndpoints('nodes', {
  show: endpoint({
    route: 'GET /executables/:platform',
    summary: 'Show the Muster executable for a platform',
    role: 'authenticated',
    input: { platform: PlatformField },
    output: refTo(Executable),
  }),
});

export const upgrades = defineEndpoints('nodes', {
  show: endpoint({
    route: 'GET /nodes/:id/upgrade',
    summary: 'Show the progress of a node’s remote upgrade',
    role: 'viewer',
    input: { id: NodeName },
    output: UpgradeStatus,
  }),
  start: endpoint({
    route: 'POST /nodes/:id/upgrade',
    summary: 'Upgrade a node to the leader’s version',
    description:
      'The node verifies the signature, installs the executable and restarts its daemon. Workloads keep running. If the state is `idle`, the executable is still being built: repeat the request.',
    role: 'admin',
    input: {
      id: NodeName,
      source: Type.Optional({
        ...NodeName,
        description:
          'a controller whose version to install instead of the leader’s; only for a node that is a controller',
      }),
    },
    output: UpgradeStatus,
    audit: ({ id }) => ({ action: 'node.upgrade', subject: id }),
  }),
});
