/** Serves a test image from a registry on a test machine, by default at 127.0.0.1:5000. */
import { until } from '../../support/until.ts';
import type { Running } from './execute.ts';
import type { Machine } from './machine.ts';

/**
 * A registry that serves the image of an archive from `makeImage` under every name, with two exceptions: the
 * tag `missing` does not exist, and the tag `next` has the same files under another digest.
 */
const registry = `
import hashlib, http.server, json, sys, tarfile
archive, blobs, prefix = tarfile.open(sys.argv[1]), {}, 'application/vnd.oci.image.'
def add(body, kind):
    entry = {'mediaType': prefix + kind, 'digest': 'sha256:' + hashlib.sha256(body).hexdigest(), 'size': len(body)}
    blobs[entry['digest']] = entry, body
    return entry
config = add(archive.extractfile('config.json').read(), 'config.v1+json')
layer = add(archive.extractfile('layer.tar').read(), 'layer.v1.tar')
manifest = add(json.dumps({'schemaVersion': 2, 'config': config, 'layers': [layer]}).encode(), 'manifest.v1+json')
later = add(blobs[config['digest']][1] + b' ', 'config.v1+json')
blobs['next'] = blobs[add(json.dumps({'schemaVersion': 2, 'config': later, 'layers': [layer]}).encode(), 'manifest.v1+json')['digest']]
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path.endswith('/missing'): return self.send_error(404)
        entry, body = blobs.get(self.path.split('/')[-1], blobs[manifest['digest']])
        self.send_response(200)
        self.send_header('content-type', entry['mediaType'])
        self.send_header('docker-content-digest', entry['digest'])
        self.send_header('content-length', len(body))
        self.end_headers()
        if self.command == 'GET': self.wfile.write(body)
    do_HEAD = do_GET
http.server.ThreadingHTTPServer((sys.argv[3], int(sys.argv[2])), Handler).serve_forever()
`;

export async function serveImage(
  machine: Machine,
  archive: string,
  port = 5000,
  address = '127.0.0.1',
): Promise<Running> {
  const server = machine.start('python3', ['-c', registry, archive, String(port), address], {
    isLongRunning: true,
  });
  await until(
    'the registry responds',
    async () => (await machine.execute('curl', ['-sf', `${address}:${port}/v2/`])).exitCode === 0,
  );
  return server;
}
