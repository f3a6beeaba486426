// A certificate for members on loopback, which the tests' browser trusts.

import { execFileSync } from "node:child_process";
import { X509Certificate, createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { home } from "./members.js";

const file = join(home, "member.pem");
const keyFile = join(home, "member.key");
const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=member";
const extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE";
execFileSync("openssl", [...`${request} ${extensions}`.split(" "), "-out", file, "-keyout", keyFile], {
  stdio: "pipe",
});
const key = new X509Certificate(readFileSync(file)).publicKey.export({ type: "spki", format: "der" });

export const certificate = { file, keyFile, keyHash: createHash("sha256").update(key).digest("base64") };
