import type { Schema } from "../api/client";
import { duration } from "../units";

export const predicted = (prediction: Schema["Prediction"] | null) =>
  typeof prediction?.rtoSeconds === "number" ? duration(prediction.rtoSeconds) : "Unknown";

/** The predicted RTO, with what it rests on. */
export function Prediction({ of }: { of: Schema["Prediction"] | null }) {
  return (
    <div className="prediction">
      {predicted(of)}
      {of && <div className="subtle">{of.message}</div>}
    </div>
  );
}
