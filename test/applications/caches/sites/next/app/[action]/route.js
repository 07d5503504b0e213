// A route of Next.js that uses its data cache.
import {revalidatePath, revalidateTag, unstable_cache} from 'next/cache';
import {answer, loadRow} from '../../../shop';

const site = {
  read: id => unstable_cache(loadRow, ['item'], {tags: [`row:${id}`], revalidate: 3600})(id),
  invalidate: {tags: id => revalidateTag(`row:${id}`), path: () => revalidatePath('/read')},
  others: unstable_cache(async () => true, ['untagged']),
};

export async function GET(request) {
  // The handler hides its failures, so an invalidation would be lost.
  if (globalThis.storeClient?.isReady === false) return new Response('the store is not connected', {status: 500});
  return new Response(await answer(request.url, site));
}
