// Runs only the StatefulSet controller of the Kubernetes module that `build` names.
package main

import (
	"context"
	"log"
	"os"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/kubernetes/pkg/controller/statefulset"
)

// The defaults of kube-controller-manager.
const (
	requestsPerSecond = 20
	burst             = 30
	workers           = 5
)

func main() {
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		log.Fatal(err)
	}
	config.QPS = requestsPerSecond
	config.Burst = burst
	client := kubernetes.NewForConfigOrDie(config)
	all := informers.NewSharedInformerFactory(client, 0)
	core := all.Core().V1()
	apps := all.Apps().V1()
	ctx := context.Background()
	controller := statefulset.NewStatefulSetController(ctx, core.Pods(), apps.StatefulSets(),
		core.PersistentVolumeClaims(), apps.ControllerRevisions(), client)
	all.Start(ctx.Done())
	controller.Run(ctx, workers)
}
