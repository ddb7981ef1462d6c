package main

import (
	"fmt"
	"strings"
)

// awaitMetrics waits until a pod exports these samples. It returns all that the pod exported then.
func (r *release) awaitMetrics(ordinal int, samples ...string) (metrics string) {
	await("the metrics of "+podName(ordinal), func() (err error) {
		if metrics, err = r.get(ordinal, "/metrics"); err != nil {
			return err
		}
		for _, sample := range samples {
			if !strings.Contains("\n"+metrics, "\n"+sample+"\n") {
				return fmt.Errorf("it does not export `%s`", sample)
			}
		}
		return nil
	})
	return metrics
}

// expectAlertMetrics checks what the alerts on pods, voters and cluster IDs read from a healthy release.
func (r *release) expectAlertMetrics(count int) {
	for ordinal := range count {
		r.awaitMetrics(ordinal, "etcd_server_has_leader 1", "oxetcd_stateful_set_readable 1",
			fmt.Sprint("oxetcd_stateful_set_replicas ", count), fmt.Sprint("oxetcd_cluster_voters ", count),
			fmt.Sprintf(`oxetcd_cluster_info{cluster_id="%x"} 1`, r.clusterID))
	}
}
