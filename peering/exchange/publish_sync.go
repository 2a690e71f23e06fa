package exchange

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	mcs "sigs.k8s.io/mcs-api/pkg/apis/v1beta1"

	"github.com/spillway-dev/spillway/peering/clusterset"
	"github.com/spillway-dev/spillway/peering/v1alpha1"
)

const (
	// minWeightInterval is the minimum time between weight changes. Pods come and go, and ExternalDNS polls only once a
	// minute.
	minWeightInterval = 10 * time.Second
	// cacheLagTimeout is how long to wait for the cache to reflect the publisher's own write.
	cacheLagTimeout = 2 * time.Second
	// crdRetryInterval is the time between attempts to create a DNSEndpoint while the CRD is missing.
	crdRetryInterval = 30 * time.Second
)

// Reasons of the condition Published.
const (
	reasonPublished = "Published"
	reasonNoExport  = "NotExported"
	reasonInvalid   = "InvalidAnnotation"
	reasonNoAddress = "NoAddress"
	reasonNotServed = "KindNotServed"
	reasonNotOwned  = "MadeByOthers"
	reasonRefused   = "WriteRefused"
)

var errNotServed = errors.New("this cluster does not serve the kind DNSEndpoint (externaldns.k8s.io/v1alpha1): install the CRD of ExternalDNS, and run ExternalDNS with --source=crd")

// sync reconciles the DNSEndpoint and the Published condition of one Service.
func (p *publisher) sync(ctx context.Context, key types.NamespacedName) (time.Duration, error) {
	serviceExport, exported := p.exchange.exports.Get(key.Namespace, key.Name)
	have, exists := p.endpoints.Get(key.Namespace, key.Name)
	foreign := exists && have.GetLabels()[v1alpha1.LabelExchange] != v1alpha1.ExchangePublic
	if !exported || serviceExport.DeletionTimestamp != nil {
		if exists && !foreign { // do not wait for the garbage collector
			return 0, p.remove(ctx, have)
		}
		return 0, nil
	}

	want, published := p.desiredRecords(serviceExport, clusterset.RecordsOf(have))
	if foreign {
		if published != nil {
			published = notPublished(reasonNotOwned,
				"the DNSEndpoint "+key.Name+
					" was not created by Spillway and is left unchanged: delete it, or remove the annotation "+v1alpha1.AnnotationDNSName)
		}
		return 0, p.updateCondition(ctx, serviceExport, published)
	}

	after, err := p.write(ctx, serviceExport, have, want)
	if errors.Is(err, errNotServed) {
		published = notPublished(reasonNotServed, err.Error())
	} else if isPermanentError(err) {
		return 0, errors.Join(err, p.updateCondition(ctx, serviceExport, notPublished(reasonRefused, shortMessage(err))))
	} else if err != nil || (after > 0 && len(want) == 0) { // the condition stays until the DNSEndpoint is gone
		return after, err
	}
	return after, p.updateCondition(ctx, serviceExport, published)
}

func notPublished(reason, message string) *metav1.Condition {
	return &metav1.Condition{Type: v1alpha1.ConditionPublished, Status: metav1.ConditionFalse, Reason: reason, Message: message}
}

// desiredRecords returns the records that point at this cluster, and the Published condition, which is nil if the
// ServiceExport has no public name.
func (p *publisher) desiredRecords(serviceExport *mcs.ServiceExport, current []clusterset.Record) ([]clusterset.Record, *metav1.Condition) {
	e := p.exchange
	names, invalidNames := clusterset.PublicNames(serviceExport)
	properties, invalidProperties := clusterset.Properties(serviceExport)
	if len(names)+len(invalidNames) == 0 {
		return nil, nil
	}

	key := types.NamespacedName{Namespace: serviceExport.Namespace, Name: serviceExport.Name}
	service, _ := e.services.Get(key.Namespace, key.Name)
	own, refusal := clusterset.NewExport(serviceExport, service, e.endpoints.Index(indexService, key.String()))
	if refusal != nil {
		return nil, notPublished(reasonNoExport, refusal.Message)
	}

	weight := clusterset.Weight(own.Public, p.state(key).total, clusterset.WeightOf(current))
	var out []clusterset.Record
	var withoutTarget []string
	for _, name := range names {
		target := clusterset.ExternalTargetOf(name, service, p.ingresses.Index(indexBackend, key.String()))
		records := clusterset.Records(name, e.self, target, weight, properties)
		if len(records) == 0 {
			withoutTarget = append(withoutTarget, name)
		}
		out = append(out, records...)
	}

	switch {
	case len(invalidNames) > 0:
		return out, notPublished(reasonInvalid,
			fmt.Sprintf("%s is not a public DNS name, such as shop.example.com: correct the annotation %s",
				strings.Join(invalidNames, ", "), v1alpha1.AnnotationDNSName))
	case len(invalidProperties) > 0:
		return out, notPublished(reasonInvalid,
			fmt.Sprintf("%s is not a DNS provider property, such as aws/health-check-id=ID: correct the annotation %s",
				strings.Join(invalidProperties, ", "), v1alpha1.AnnotationDNSProperties))
	case len(withoutTarget) > 0:
		return out, notPublished(reasonNoAddress,
			fmt.Sprintf("%s has no external address in this cluster: the Service needs type LoadBalancer or an Ingress for this name, with an assigned address",
				strings.Join(withoutTarget, ", ")))
	}

	return out, &metav1.Condition{
		Type: v1alpha1.ConditionPublished, Status: metav1.ConditionTrue, Reason: reasonPublished,
		Message: "the DNSEndpoint " + serviceExport.Name + " points " + strings.Join(names, ", ") + " to this cluster",
	}
}

// write creates, updates or deletes a DNSEndpoint. If the write has to wait, it returns the delay.
func (p *publisher) write(ctx context.Context, serviceExport *mcs.ServiceExport, have *unstructured.Unstructured,
	records []clusterset.Record) (time.Duration, error) {
	key := types.NamespacedName{Namespace: serviceExport.Namespace, Name: serviceExport.Name}
	client := p.client.Namespace(key.Namespace)
	last := p.state(key)
	current := clusterset.RecordsOf(have)

	want, err := clusterset.DNSEndpoint(serviceExport, records)
	if err != nil {
		return 0, err
	}

	since := time.Since(last.lastWrite)
	owned := have != nil && slices.ContainsFunc(have.GetOwnerReferences(),
		func(o metav1.OwnerReference) bool { return o.UID == serviceExport.UID })
	switch {
	case since < cacheLagTimeout && !equal(current, last.records):
		return cacheLagTimeout - since, nil
	case have == nil && len(records) == 0:
		return 0, nil
	case len(records) == 0:
		err = p.remove(ctx, have)
	case owned && equal(current, records):
		return 0, nil
	case have == nil && time.Since(last.crdMissingAt) < crdRetryInterval:
		return crdRetryInterval - time.Since(last.crdMissingAt), errNotServed
	case have == nil:
		// the namespace has the ServiceExport, so the CRD is missing
		if _, err = client.Create(ctx, want, createOptions()); apierrors.IsNotFound(err) {
			p.updateState(key, func(state *publishState) { state.crdMissingAt = time.Now() })
			return crdRetryInterval, errNotServed
		}
		err = ignore(err, apierrors.IsAlreadyExists) // the watch event requeues the key
	case owned && since < minWeightInterval && clusterset.CanWait(current, records):
		return minWeightInterval - since, nil
	default:
		changed := have.DeepCopy()
		changed.Object["spec"] = want.Object["spec"]
		changed.SetOwnerReferences(want.GetOwnerReferences())
		_, err = client.Update(ctx, changed, updateOptions())
	}
	if err != nil {
		return 0, fmt.Errorf("write DNSEndpoint %s: %w", key, err)
	}

	p.updateState(key, func(state *publishState) {
		state.lastWrite = time.Now()
		state.records = records
	})
	return 0, nil
}

func (p *publisher) remove(ctx context.Context, have *unstructured.Unstructured) error {
	if err := ignore(p.client.Namespace(have.GetNamespace()).Delete(ctx, have.GetName(), deleteOptions(have)),
		apierrors.IsNotFound); err != nil {
		return fmt.Errorf("delete DNSEndpoint %s/%s: %w", have.GetNamespace(), have.GetName(), err)
	}
	return nil
}

// updateCondition sets the Published condition of a ServiceExport, or removes it if published is nil.
func (p *publisher) updateCondition(ctx context.Context, serviceExport *mcs.ServiceExport, published *metav1.Condition) error {
	changed := serviceExport.DeepCopy()
	if published == nil {
		meta.RemoveStatusCondition(&changed.Status.Conditions, v1alpha1.ConditionPublished)
	} else {
		published.ObservedGeneration = serviceExport.Generation
		meta.SetStatusCondition(&changed.Status.Conditions, *published)
	}

	if equal(changed.Status, serviceExport.Status) {
		return nil
	}
	if _, err := p.exchange.mcs.ServiceExports(serviceExport.Namespace).UpdateStatus(ctx, changed, updateOptions()); err != nil {
		return fmt.Errorf("write status of ServiceExport %s/%s: %w", serviceExport.Namespace, serviceExport.Name, err)
	}
	return nil
}
