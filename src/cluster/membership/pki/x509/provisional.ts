/** Lets a controller certify itself: an election needs valid certificates, and a renewal needs a leader. */
import { trustedCas } from '../../../../domain/cluster/ca-rotation.ts';
import type { JoinAnswer } from '../../../../domain/cluster/join-messages.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import { readAuthorityFiles } from '../../identity/authority-files.ts';
import { openAuthority } from './authority.ts';

/** A certificate lasts 90 days. Backdated this far, it lasts a day and is due for renewal at once. */
const backdatedMs = 89 * 86_400_000;

/**
 * Issues a short-lived certificate without addresses, which the leader replaces. It grants no membership: the
 * leader and the other controllers check the node id. Resolves with null without the key of a trusted CA.
 */
export async function issueProvisional(
  home: string,
  membership: JoinAnswer,
  requestPem: string,
  clock: Clock,
): Promise<string | null> {
  const all = await readAuthorityFiles(home);
  const [files] = trustedCas(membership).flatMap((pem) =>
    all.filter(({ certificatePem }) => certificatePem.trim() === pem.trim()),
  );
  if (!files) return null;
  const { node, cluster } = membership;
  const wallNow = () => clock.wallNow() - backdatedMs;
  const authority = openAuthority({ ...files, domain: cluster.domain, wallNow });
  const subject = {
    nodeId: node.id,
    name: node.name,
    addresses: [],
    isController: true,
  };
  return (await authority.issue(requestPem, subject)).pem;
}
