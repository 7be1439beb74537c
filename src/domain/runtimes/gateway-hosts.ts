/** The host names under which workloads reach the cluster's services. */
import { Type } from '../../lib/schema.ts';

export const GatewayHosts = Type.Object({
  /** The IP address of a gateway, so that sign-in applies as for any other client. */
  address: Type.String({ pattern: '^[0-9a-fA-F.:]+$', maxLength: 45 }),
  names: Type.Array(Type.String({ pattern: '^[^\\s#]+$' })),
});
export type GatewayHosts = { readonly address: string; readonly names: readonly string[] };
