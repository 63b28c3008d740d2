"""The tables. Orders from before the shop went abroad have no country."""

from django.db import models


class Order(models.Model):
    email = models.CharField(max_length=100)
    cents = models.IntegerField()
    country = models.CharField(max_length=2, null=True)


class Click(models.Model):
    at = models.DateTimeField(auto_now_add=True)
