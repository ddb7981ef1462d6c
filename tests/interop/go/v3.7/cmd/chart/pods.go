package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
)

// apiProxy is the `kubectl proxy` of node.sh.
const apiProxy = "http://127.0.0.1:8001"

type pod struct {
	Metadata struct {
		Name, UID, DeletionTimestamp string
	}
	Status struct {
		Phase, PodIP      string
		ContainerStatuses []container
	}
}

type container struct {
	ContainerID  string
	RestartCount int
	Ready        bool
}

// container is empty while the pod has none.
func (p pod) container() container {
	if len(p.Status.ContainerStatuses) == 0 {
		return container{}
	}
	status := p.Status.ContainerStatuses[0]
	status.ContainerID = strings.TrimPrefix(status.ContainerID, "containerd://")
	return status
}

func podName(ordinal int) string { return fmt.Sprint("etcd-", ordinal) }

// httpGet returns the status code and the body.
func httpGet(url string, limit time.Duration) (int, string, error) {
	dial := func(ctx context.Context, _, endpoint string) (net.Conn, error) { return dialPod(ctx, endpoint) }
	response, err := (&http.Client{Timeout: limit, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}).Get(url)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return response.StatusCode, string(body), err
}

// read decodes an object or a list of the release's namespace.
func (r *release) read(group, path string, into any) {
	await(path, func() error {
		code, body, err := httpGet(fmt.Sprintf("%s/%s/namespaces/%s/%s", apiProxy, group, r.namespace, path), 20*time.Second)
		if code != http.StatusOK || err != nil {
			return fmt.Errorf("status %d, %v: %s", code, err, body)
		}
		return json.Unmarshal([]byte(body), into)
	})
}

// pods returns the StatefulSet's pods by ascending ordinal, also those that are stopping.
func (r *release) pods() []pod {
	var list struct{ Items []pod }
	r.read("api/v1", "pods?labelSelector=statefulset.kubernetes.io/pod-name", &list)
	return slices.DeleteFunc(list.Items, func(p pod) bool { return !strings.HasPrefix(p.Metadata.Name, "etcd-") })
}

// pod is empty while no such pod exists.
func (r *release) pod(ordinal int) pod {
	for _, p := range r.pods() {
		if p.Metadata.Name == podName(ordinal) {
			return p
		}
	}
	return pod{}
}

// containerIDs returns those of the first count pods. A restart changes them.
func (r *release) containerIDs(count int) []string {
	var ids []string
	for ordinal := range count {
		ids = append(ids, r.pod(ordinal).container().ContainerID)
	}
	return ids
}

// awaitReady waits until exactly count pods exist, all ready and of the newest template.
func (r *release) awaitReady(count int) {
	await(fmt.Sprintf("%d ready pods", count), func() error {
		pods := r.pods()
		for _, p := range pods {
			if p.Metadata.DeletionTimestamp != "" || !p.container().Ready {
				return fmt.Errorf("%s is stopping or not ready", p.Metadata.Name)
			}
		}
		if len(pods) != count {
			return fmt.Errorf("%d exist", len(pods))
		}
		if count == 0 {
			return nil
		}
		var set struct {
			Metadata struct{ Generation int }
			Status   struct{ ObservedGeneration, Replicas, UpdatedReplicas, AvailableReplicas int }
		}
		r.read("apis/apps/v1", "statefulsets/etcd", &set)
		if s := set.Status; s.ObservedGeneration != set.Metadata.Generation || s.Replicas != count || s.UpdatedReplicas != count || s.AvailableReplicas != count {
			return fmt.Errorf("the StatefulSet has %+v", set)
		}
		return nil
	})
}

// get reads a path of a pod's metrics port.
func (r *release) get(ordinal int, path string) (string, error) {
	_, body, err := httpGet("http://"+r.host(ordinal)+":2381"+path, 2*time.Second)
	return body, err
}

// isUnready returns an error if the kubelet or the pod itself says that it is ready.
func (r *release) isUnready(ordinal int) error {
	code, _, _ := httpGet("http://"+r.host(ordinal)+":2381/readyz", 2*time.Second)
	if code == http.StatusOK || r.pod(ordinal).container().Ready {
		return fmt.Errorf("%s is ready", podName(ordinal))
	}
	return nil
}
