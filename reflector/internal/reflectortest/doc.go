// Package reflectortest has the fixtures that the tests of the reflector and of its controllers share. They describe the
// pod shop/web on the virtual node "far", whose twin is in the tenant namespace shop-1f2e.
package reflectortest
