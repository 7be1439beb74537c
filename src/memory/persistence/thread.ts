import { workerData } from 'node:worker_threads';
import { serveThread } from '../../platform/store/sqlite/serve-thread.ts';
import { openRegions, type RegionsFile } from './engine.ts';

// `RegionStore` starts this file, with these data.
const file = workerData as RegionsFile;
serveThread(file.path, () => openRegions(file));
