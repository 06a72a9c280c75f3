// A worker process for queue.ts. It prints each job when it starts it, and appends one result for each.
import { setTimeout } from "node:timers/promises";

import { Quorate, QuorateError } from "../src/index.js";

const [url = "", jobs = "", results = ""] = process.argv.slice(2);

// If the test dies, this process must not stay.
process.stdin.resume().on("end", () => process.exit(1));

const options = { shared: true, leaseMs: 2000, maxRecords: 15 };
for await (const delivery of await new Quorate(url).consume(jobs, "workers", options)) {
  const records = [];
  for (const { offset, value } of delivery) {
    console.log(offset);
    records.push(await setTimeout(2, value));
  }
  try {
    await delivery.append([{ log: results, records }]);
  } catch (error) {
    // On a busy machine, the short lease can expire.
    if (!(error instanceof QuorateError && error.kind === "CLAIM_LOST")) {
      throw error;
    }
  }
}
