import type { Schema } from "../api/client";
import { few } from "../units";
import { useSecond } from "./Time";
import { Verdict } from "./Verdict";

/** The share of the time since its first arming, rounded down as `kubectl dr status` does. */
function armedPercent(witness: Schema["Witness"], now: number): number | null {
  if (!witness.firstArmedTime) return null;
  const since = (time: string) => Math.max(0, Math.floor((now - Date.parse(time)) / 1000));
  const whole = Math.max(1, since(witness.firstArmedTime));
  const current = !witness.armed && witness.verdict.since ? since(witness.verdict.since) : 0;
  return Math.floor((1000 * Math.max(0, whole - witness.disarmedSeconds - current)) / whole) / 10;
}

/** Whether a group's witness is armed, why not, and for what share of the time. */
export function Witness({ of }: { of: Schema["Witness"] }) {
  const percent = armedPercent(of, useSecond() * 1000);
  return (
    <>
      <Verdict verdict={of.verdict} brief={of.verdict.state === "Armed"} />
      <div>
        {of.automatic ? `Fails over by itself after ${of.holdDownSeconds} s.` : "You start each failover."}
        {percent !== null && ` Armed ${percent} % of the time.`}
      </div>
      {of.vmsToRestart.length > 0 && (
        <div>Restart {few(of.vmsToRestart)}. Until then, a pause also hangs the VM's console and probes.</div>
      )}
    </>
  );
}
