/**
 * Runs a Muster gossip node as a Serf agent until it is killed. Arguments: name, address, RPC key.
 */
import { startNode } from '../../src/cluster/gossip/memberlist.ts';

const [name = '', host = '', authKey = ''] = process.argv.slice(2);
await startNode({ name, host, agentRpc: { authKey, host } });
