/** Logins for tests that run commands on a worker, whose socket gives no access to the cluster. */
import type { MusterClient } from '../../src/client/client.ts';
import type { LoginView } from '../../src/cluster/accounts/api/logins.ts';

/** Issues a login of the first admin through a controller's socket. */
export async function ownerLogin(controller: MusterClient, nodeId?: string): Promise<LoginView> {
  const { actor } = await controller.request('GET /session');
  return await controller.request('POST /logins', {
    user: actor.replace('user:', ''),
    node_id: nodeId,
  });
}
