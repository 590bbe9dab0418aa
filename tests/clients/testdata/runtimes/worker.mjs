import { runScenario } from './scenario.mjs';

export default {
  async fetch(request) {
    const key = new URL(request.url).searchParams.get('key');
    return Response.json(await runScenario(key));
  },
};
