import { startNode } from '../../src/cluster/gossip/memberlist.ts';

/** A node of ours as an agent: name, address and key of the RPC as arguments. Runs until it is killed. */
const [name = '', host = '', authKey = ''] = process.argv.slice(2);
await startNode({ name, host, agentRpc: { authKey, host } });
